/**
 * Shows that the invariants of a test cluster detect real bugs in Raft. A node's _rules_ are the function
 * `Transition.apply`, which takes its state and an event to its next state, and emits actions such as writes
 * and messages. Each test here wraps that function to add one classic bug, and expects that an invariant is
 * violated. With the correct rules, none may be.
 *
 * The nodes are real. Their network, disks and clock are simulated.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Random from "effect/Random"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as Transition from "@effect-raft/core/internal/raft/consensus/Transition"
import type { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import {
  drainApplyCh,
  type ServiceClusterOptions,
  onVirtualTime
} from "../../../../tests/support/ClusterTest.ts"

type Rules = NonNullable<ServiceClusterOptions["rules"]>

/**
 * Rules with one bug each, by a description of the bug. The description is part of the seeds of its test, so
 * rewording it changes the faults that the test meets.
 */
const brokenRules: Readonly<Record<string, Rules>> = {
  "a voter that loses its vote": (before, event, context) => {
    const isVoteRequest = event._tag === "Received" && event.message._tag === "RequestVote"
    return Transition.apply(isVoteRequest ? { ...before, votedFor: null } : before, event, context)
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
    // Pretend that the candidate's log ends where the voter's does, so that it always seems up to date.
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
      // Send at once each message that should wait until the node's writes are durable.
      emit: (action) =>
        context.emit(
          action._tag === "SendWhenDurable"
            ? { _tag: "SendNow", to: action.to, message: action.message }
            : action
        )
    })
}

const roundsPerRun = 40
const writeLatencyMillis = 5

/** A bug does not show with every seed, so its test tries up to this many. */
const maxAttempts = 20

/**
 * Runs a cluster of three nodes with these rules, or with the correct ones if `rules` is `undefined`. It
 * isolates leaders and crashes nodes while commands are being written to slow disks. The run fails if an
 * invariant is violated.
 */
const runWithFaults = (rules: Rules | undefined, seed: string) =>
  onVirtualTime(
    seed,
    Effect.gen(function* () {
      const cluster = yield* ServiceCluster.make({
        app: drainApplyCh,
        size: 3,
        seed,
        notifyLost: false,
        trace: false,
        // Without these two, elections are more frequent, and an isolated leader does not step down.
        config: { preVote: false, checkQuorum: false },
        ...(rules === undefined ? undefined : { rules })
      })
      const { nodeIds, network, disk } = cluster
      for (const nodeId of nodeIds) yield* disk.setWriteLatency(cluster.ownerOf(nodeId), writeLatencyMillis)

      for (let round = 0; round < roundsPerRun; round++) {
        // Let up to a second pass, and offer a command to every node. Only a leader accepts it.
        yield* cluster.advance(yield* Random.nextIntBetween(1, 1000))
        for (const nodeId of nodeIds) yield* Effect.ignore(cluster.local(nodeId).start(Uint8Array.of(round)))

        // Wait about as long as one write takes, so that the fault strikes while the command is under way.
        yield* cluster.advance(yield* Random.nextIntBetween(1, 8))

        // Heal the network, isolate a leader, or else crash and restart two nodes.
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

describe("under partitions and crashes, the invariants", () => {
  it.effect("hold with the correct rules", () =>
    Effect.gen(function* () {
      for (let attempt = 1; attempt <= scaled(3); attempt++)
        yield* runWithFaults(undefined, `sound ${attempt}`)
    })
  )

  for (const [bug, rules] of Object.entries(brokenRules)) {
    it.effect(`detect ${bug}`, () =>
      Effect.gen(function* () {
        for (let attempt = 1; attempt <= maxAttempts; attempt++) {
          const exit = yield* Effect.exit(runWithFaults(rules, `${bug} ${attempt}`))
          // A violation reads like "Election Safety is violated at n2: ...". Any property will do.
          if (Exit.isFailure(exit)) return assert.include(String(exit), "is violated at n")
        }
        return assert.fail("no check failed")
      })
    )
  }
})
