/**
 * The faults of `effect-raft chaos`. Each one hits at most a minority of the nodes, and ends before the next
 * one begins.
 */
import type { MembershipChange } from "@effect-raft/core/Membership"
import { NodeId } from "@effect-raft/core/Identity"
import { Monotonic } from "@effect-raft/core/unstable"
import type * as Admin from "@effect-raft/node/Admin"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { type CommandFailed, fail } from "../ExitCode.ts"
import * as Operator from "../client/Operator.ts"
import * as TlsFlags from "../flags/TlsFlags.ts"
import type { Member } from "../cluster/Cluster.ts"
import { hasSignals } from "../cluster/NodeProcess.ts"
import * as StatusBoard from "../cluster/StatusBoard.ts"

type Members = ReadonlyArray<Member>

/** Takes what was done, such as "killed n1". */
export type Log = (what: string) => Effect.Effect<void>

export interface Fault {
  readonly help: string
  /** Causes it, and repairs it after some time. Fails if the cluster does not recover. */
  readonly run: (members: Members, log: Log) => Effect.Effect<void, CommandFailed>
}

/** How long a fault lasts, and the pause before the next one. */
const lasting = Effect.flatMap(Random.nextIntBetween(500, 3_000), Effect.sleep)
const pause = Effect.flatMap(Random.nextIntBetween(300, 1_000), Effect.sleep)

/**
 * Causes these faults in random order, each as often as the others, until the time is over. There is at least
 * one.
 */
export const cause = Effect.fnUntraced(function* (options: {
  readonly members: Members
  readonly log: Log
  readonly names: ReadonlyArray<Name>
  readonly durationMillis: number
}) {
  const { durationMillis, log, members, names } = options
  const isWithin = yield* Monotonic.within(durationMillis)
  const counts = new Map(names.map((name) => [name, 0]))
  while (true) {
    for (const name of yield* Random.shuffle(names)) {
      yield* pause
      yield* faults[name].run(members, log)
      yield* StatusBoard.awaitLeader(members)
      counts.set(name, counts.get(name)! + 1)
      if (!isWithin()) return counts
    }
  }
})

// --- the faults ------------------------------------------------------------------------------------------

/** Ends nodes, and starts them again on their data. */
const restart = (signal: "SIGKILL" | "SIGTERM", done: string) =>
  Effect.fnUntraced(function* (members: Members, log: Log) {
    const { names, chosen } = yield* choose(members)
    yield* log(`${done} ${names}`)
    yield* Effect.forEach(chosen, (member) => member.kill(signal), all)
    yield* lasting
    yield* start(chosen)
    yield* log(`restarted ${names}`)
  })

const pauseProcesses = Effect.fnUntraced(function* (members: Members, log: Log) {
  const { names, chosen } = yield* choose(members)
  yield* log(`paused ${names}`)
  yield* Effect.forEach(chosen, (member) => member.pause, all)
  yield* lasting
  yield* log(`resumed ${names}`)
  yield* Effect.forEach(chosen, (member) => member.resume, all)
})

const cutLinks = Effect.fnUntraced(function* (members: Members, log: Log) {
  const { chosen, names } = yield* choose(members)
  const sides = [chosen, members.filter((member) => !chosen.includes(member))]
  yield* log(`cut off ${names}`)
  yield* Effect.forEach(sides, (side, at) => {
    const others = sides[1 - at]!.map(({ plan }) => plan.id)
    return Effect.forEach(side, ({ cut }) => SubscriptionRef.set(cut, others), all)
  })
  yield* lasting
  yield* Effect.forEach(members, ({ cut }) => SubscriptionRef.set(cut, []), all)
  yield* log(`reconnected ${names}`)
})

const transfer = (members: Members, log: Log) =>
  Operator.use(nodesOf(members), (admin) => admin.transferLeadership()).pipe(
    Effect.matchEffect({
      onSuccess: (leader) => log(`transferred leadership to ${leader}`),
      // The leader continues if no other node can take over in time.
      onFailure: ({ message }) => log(`did not transfer leadership: ${message}`)
    })
  )

const changeMembers = Effect.fnUntraced(function* (members: Members, log: Log) {
  const { names, chosen } = yield* choose(members, 1)
  const nodeId = NodeId.make(chosen[0]!.plan.id)
  yield* log(`made ${names} a learner`)
  yield* changeTo(members, { _tag: "Demote", nodeId }, "learner")
  yield* lasting
  yield* changeTo(members, { _tag: "Promote", nodeId }, "voter")
  yield* log(`made ${nodeId} a voter again`)
})

export const faults = {
  kill: { help: "kill nodes with SIGKILL, then restart them", run: restart("SIGKILL", "killed") },
  pause: { help: "pause processes with SIGSTOP, then resume them", run: pauseProcesses },
  cut: { help: "drop all messages between some nodes and the others", run: cutLinks },
  stop: { help: "stop nodes with SIGTERM, then restart them", run: restart("SIGTERM", "stopped") },
  transfer: { help: "transfer leadership", run: transfer },
  members: { help: "demote a voter to a learner, then promote it again", run: changeMembers }
} satisfies Record<string, Fault>

export type Name = keyof typeof faults

/** The faults that this platform can cause. */
export const names = Object.keys(faults).filter(
  (name) => hasSignals || name !== "pause"
) as ReadonlyArray<Name>

// --- what they have in common ----------------------------------------------------------------------------

const all = { concurrency: "unbounded", discard: true } as const

/** Starts nodes, and waits until they are ready. */
export const start = (members: Members) =>
  Effect.forEach(members, (member) => Effect.andThen(member.start, member.ready), all)

/** Some nodes, in half of the cases the leader among them, and their names in a sentence. */
const choose = Effect.fnUntraced(function* (members: Members, atMost?: number) {
  const { nodeId: leader } = yield* StatusBoard.awaitLeader(members)
  const minority = Math.max(1, Math.floor((members.length - 1) / 2))
  const count = yield* Random.nextIntBetween(1, atMost ?? minority)
  const withLeader = yield* Random.nextBoolean
  const others = yield* Random.shuffle(members.filter(({ plan }) => plan.id !== leader))
  const leaders = members.filter(({ plan }) => plan.id === leader)
  const chosen = (withLeader ? [...leaders, ...others] : [...others, ...leaders]).slice(0, count)
  const names = chosen.map(({ plan }) => (plan.id === leader ? `${plan.id} (leader)` : plan.id))
  return { chosen, names: names.join(" and ") }
})

const nodesOf = (members: Members) => ({
  endpoints: members.map(({ plan }) => plan.url),
  timeoutMillis: 15_000,
  tls: TlsFlags.none
})

/** Changes a member. If the answer is lost, the members show whether the change took effect. */
const changeTo = Effect.fnUntraced(
  function* (
    members: Members,
    change: Extract<MembershipChange, { readonly _tag: "Demote" | "Promote" }>,
    membership: Admin.Member["membership"]
  ) {
    const nodes = nodesOf(members)
    const { _tag: name, nodeId } = change
    yield* Operator.use(
      nodes,
      (admin) => admin.changeMembership(change, { retryOn: ["LearnerLags", "QuorumUnreachable"] }),
      "effect-raft member list"
    ).pipe(
      Effect.catch((error) =>
        Effect.flatMap(Operator.leaderStatus(nodes), (status) =>
          status.members.some((member) => member.id === nodeId && member.membership === membership)
            ? Effect.void
            : Effect.fail(fail(`${name} ${nodeId} failed: ${error.message}`))
        )
      )
    )
  },
  (changed) => Effect.retry(changed, { times: 2 })
)
