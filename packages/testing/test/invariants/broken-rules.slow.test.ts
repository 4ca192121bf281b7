/**
 * Clusters with broken rules: the checks of the testing kit detect each of them, and accept the correct
 * rules.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Random from "effect/Random"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as Transition from "@effect-raft/core/internal/raft/consensus/Transition"
import type { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import { drainApplyCh, type ServiceClusterOptions, virtually } from "../../../../tests/support/ClusterTest.ts"

type Rules = NonNullable<ServiceClusterOptions["rules"]>

/** Rules with one mistake each, by a description of the mistake. */
const broken: Readonly<Record<string, Rules>> = {
  "a voter that loses its vote": (before, event, context) => {
    const asked = event._tag === "Received" && event.message._tag === "RequestVote"
    return Transition.apply(asked ? { ...before, votedFor: null } : before, event, context)
  },
  "a leader that commits an entry that only it has": (before, event, context) => {
    const after = Transition.apply(before, event, context)
    return after.role._tag === "Leader" ? { ...after, commitIndex: after.durability.durableIndex } : after
  },
  "a follower that accepts any commit index": (before, event, context) => {
    const after = Transition.apply(before, event, context)
    if (event._tag !== "Received" || event.message._tag !== "AppendEntries") return after
    const leaderCommit = Math.min(event.message.leaderCommit, after.log.lastIndex) as LogIndex
    return leaderCommit > after.commitIndex ? { ...after, commitIndex: leaderCommit } : after
  },
  "a voter that ignores the candidate's log": (before, event, context) => {
    if (event._tag !== "Received" || event.message._tag !== "RequestVote") {
      return Transition.apply(before, event, context)
    }
    const { lastIndex: lastLogIndex, lastTerm: lastLogTerm } = before.log
    return Transition.apply(
      before,
      { ...event, message: { ...event.message, lastLogIndex, lastLogTerm } },
      context
    )
  },
  "a node that sends before it has written": (before, event, context) =>
    Transition.apply(before, event, {
      ...context,
      emit: (action) =>
        context.emit(
          action._tag === "SendWhenDurable"
            ? { _tag: "SendNow", to: action.to, message: action.message }
            : action
        )
    })
}

/** Isolates leaders and crashes nodes while commands are being written to slow disks. */
const runWithFaults = (rules: Rules | undefined, seed: string) =>
  virtually(
    seed,
    Effect.gen(function* () {
      const cluster = yield* ServiceCluster.make({
        app: drainApplyCh,
        size: 3,
        seed,
        notifyLost: false,
        trace: false,
        config: { preVote: false, checkQuorum: false },
        ...(rules === undefined ? undefined : { rules })
      })
      const { nodeIds, network, disk } = cluster
      for (const nodeId of nodeIds) yield* disk.setWriteLatency(cluster.ownerOf(nodeId), 5)

      for (let round = 0; round < 40; round++) {
        yield* cluster.advance(yield* Random.nextIntBetween(1, 1000))
        for (const nodeId of nodeIds) yield* Effect.ignore(cluster.local(nodeId).start(Uint8Array.of(round)))
        yield* cluster.advance(yield* Random.nextIntBetween(1, 8))
        const [leader] = cluster.leaders()
        const fault = yield* Random.nextIntBetween(0, 3)
        if (fault === 0) network.heal()
        else if (fault === 1 && leader !== undefined) network.isolate(leader)
        else {
          const victims = (yield* Random.shuffle(nodeIds)).slice(0, 2)
          for (const nodeId of victims) yield* cluster.kill(nodeId)
          yield* Effect.forEach(victims, cluster.start)
        }
      }
    })
  )

describe("clusters", () => {
  it.effect("correct rules pass all checks", () =>
    Effect.forEach(
      Array.from({ length: scaled(3) }, (_, at) => at + 1),
      (attempt) => runWithFaults(undefined, `sound ${attempt}`),
      { discard: true }
    )
  )

  for (const [what, rules] of Object.entries(broken)) {
    it.effect(`${what} is detected`, () =>
      Effect.gen(function* () {
        for (let attempt = 1; attempt <= 20; attempt++) {
          const exit = yield* Effect.exit(runWithFaults(rules, `${what} ${attempt}`))
          if (Exit.isFailure(exit)) return assert.include(String(exit), "is violated at n")
        }
        return assert.fail("no check failed")
      })
    )
  }
})
