/**
 * The faults that `effect-raft chaos` injects into its cluster, such as killing nodes or cutting their links.
 * `ChaosRun` calls {@link inject} while its clients use the cluster.
 *
 * Each fault hits at most a minority of the nodes, and is repaired before the next one begins. So the cluster
 * must always recover. If it does not, for example because a node doesn't start again or no leader is
 * elected, the run fails with `CommandFailed`.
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

/** Records an event of the run, such as "killed n1", with the current time. */
export type Log = (what: string) => Effect.Effect<void>

export interface Fault {
  /** The description in the help of `--faults`. */
  readonly help: string
  /** Injects the fault, and repairs it after some time. Fails if the cluster does not recover. */
  readonly run: (members: Members, log: Log) => Effect.Effect<void, CommandFailed>
}

const letFaultLast = Effect.flatMap(Random.nextIntBetween(500, 3_000), Effect.sleep)
const waitBetweenFaults = Effect.flatMap(Random.nextIntBetween(300, 1_000), Effect.sleep)

/**
 * Injects the named faults, one at a time, until `durationMillis` have passed, and returns how often each was
 * injected. They come in rounds, each of which has every fault once, in a random order. The time is checked
 * only after a fault, so even the shortest run has one.
 */
export const inject = Effect.fnUntraced(function* (options: {
  readonly members: Members
  readonly log: Log
  readonly names: ReadonlyArray<Name>
  readonly durationMillis: number
}) {
  const { durationMillis, log, members, names } = options
  const hasTimeLeft = yield* Monotonic.within(durationMillis)
  const counts = new Map(names.map((name) => [name, 0]))
  while (true) {
    for (const name of yield* Random.shuffle(names)) {
      yield* waitBetweenFaults
      yield* faults[name].run(members, log)
      yield* StatusBoard.awaitLeader(members)
      counts.set(name, counts.get(name)! + 1)
      if (!hasTimeLeft()) return counts
    }
  }
})

// --- the faults ------------------------------------------------------------------------------------------

/** The fault that ends nodes with this signal, and restarts them on their data. `verb` is for the log. */
const endAndRestart = (signal: "SIGKILL" | "SIGTERM", verb: string) =>
  Effect.fnUntraced(function* (members: Members, log: Log) {
    const { victims, description } = yield* chooseVictims(members)
    yield* log(`${verb} ${description}`)
    yield* Effect.forEach(victims, (member) => member.kill(signal), concurrently)
    yield* letFaultLast
    yield* startNodes(victims)
    yield* log(`restarted ${description}`)
  })

const pauseProcesses = Effect.fnUntraced(function* (members: Members, log: Log) {
  const { victims, description } = yield* chooseVictims(members)
  yield* log(`paused ${description}`)
  yield* Effect.forEach(victims, (member) => member.pause, concurrently)
  yield* letFaultLast
  yield* log(`resumed ${description}`)
  yield* Effect.forEach(victims, (member) => member.resume, concurrently)
})

/** Partitions the network between the victims and the other nodes, in both directions. */
const cutLinks = Effect.fnUntraced(function* (members: Members, log: Log) {
  const { victims, description } = yield* chooseVictims(members)
  const others = members.filter((member) => !victims.includes(member))
  yield* log(`cut off ${description}`)
  yield* dropMessages({ from: victims, to: others })
  yield* dropMessages({ from: others, to: victims })
  yield* letFaultLast
  yield* Effect.forEach(members, ({ cut }) => SubscriptionRef.set(cut, []), concurrently)
  yield* log(`reconnected ${description}`)
})

/** A member's `cut` holds the ids of the nodes to which its messages get lost. */
const dropMessages = ({ from, to }: { readonly from: Members; readonly to: Members }) => {
  const ids = to.map(({ plan }) => plan.id)
  return Effect.forEach(from, ({ cut }) => SubscriptionRef.set(cut, ids), concurrently)
}

const transferLeadership = (members: Members, log: Log) =>
  Operator.use(adminEndpointsOf(members), (admin) => admin.transferLeadership()).pipe(
    Effect.matchEffect({
      onSuccess: (leader) => log(`transferred leadership to ${leader}`),
      // A failed transfer does not fail the run. If no other node can take over in time, the leader just
      // continues.
      onFailure: ({ message }) => log(`did not transfer leadership: ${message}`)
    })
  )

const demoteAndPromote = Effect.fnUntraced(function* (members: Members, log: Log) {
  const { victims, description } = yield* chooseVictims(members, 1)
  const nodeId = NodeId.make(victims[0]!.plan.id)
  yield* log(`made ${description} a learner`)
  yield* changeMembership(members, { _tag: "Demote", nodeId }, "learner")
  yield* letFaultLast
  yield* changeMembership(members, { _tag: "Promote", nodeId }, "voter")
  yield* log(`made ${nodeId} a voter again`)
})

/** All faults, by their names in `--faults`. */
export const faults = {
  kill: { help: "kill nodes with SIGKILL, then restart them", run: endAndRestart("SIGKILL", "killed") },
  pause: { help: "pause processes with SIGSTOP, then resume them", run: pauseProcesses },
  cut: { help: "drop all messages between some nodes and the others", run: cutLinks },
  stop: { help: "stop nodes with SIGTERM, then restart them", run: endAndRestart("SIGTERM", "stopped") },
  transfer: { help: "transfer leadership", run: transferLeadership },
  members: { help: "demote a voter to a learner, then promote it again", run: demoteAndPromote }
} satisfies Record<string, Fault>

export type Name = keyof typeof faults

/** The faults that are possible on this platform. Windows has no signal that pauses a process. */
export const names = Object.keys(faults).filter(
  (name) => hasSignals || name !== "pause"
) as ReadonlyArray<Name>

// --- what they have in common ----------------------------------------------------------------------------

const concurrently = { concurrency: "unbounded", discard: true } as const

/** Starts nodes, and waits until they are ready. */
export const startNodes = (members: Members) =>
  Effect.forEach(members, (member) => Effect.andThen(member.start, member.ready), concurrently)

/**
 * Chooses at random the nodes that a fault hits: at least one, and at most `maxCount`, which is the largest
 * minority by default. In half of the cases, the leader is among them. `description` names them for the log,
 * such as "n1 (leader) and n3".
 */
const chooseVictims = Effect.fnUntraced(function* (members: Members, maxCount?: number) {
  const { nodeId: leaderId } = yield* StatusBoard.awaitLeader(members)
  const largestMinority = Math.max(1, Math.floor((members.length - 1) / 2))
  const count = yield* Random.nextIntBetween(1, maxCount ?? largestMinority)
  const includesLeader = yield* Random.nextBoolean
  const followers = yield* Random.shuffle(members.filter(({ plan }) => plan.id !== leaderId))
  const leader = members.filter(({ plan }) => plan.id === leaderId)
  const ordered = includesLeader ? [...leader, ...followers] : [...followers, ...leader]
  const victims = ordered.slice(0, count)
  const labels = victims.map(({ plan }) => (plan.id === leaderId ? `${plan.id} (leader)` : plan.id))
  return { victims, description: labels.join(" and ") }
})

const adminEndpointsOf = (members: Members) => ({
  endpoints: members.map(({ plan }) => plan.url),
  timeoutMillis: 15_000,
  tls: TlsFlags.none
})

/**
 * Demotes or promotes a node, so that it has the membership `wanted`. It makes up to three attempts.
 *
 * A request that fails may have taken effect all the same, for example if its answer was lost. So an attempt
 * fails only if the leader's status does not show the wanted membership either.
 */
const changeMembership = Effect.fnUntraced(
  function* (
    members: Members,
    change: Extract<MembershipChange, { readonly _tag: "Demote" | "Promote" }>,
    wanted: Admin.Member["membership"]
  ) {
    const nodes = adminEndpointsOf(members)
    const { nodeId } = change
    const request = Operator.use(
      nodes,
      // These two refusals end by themselves, when the learner has caught up or the voters are reachable
      // again.
      (admin) => admin.changeMembership(change, { retryOn: ["LearnerLags", "QuorumUnreachable"] }),
      "effect-raft member list"
    )
    const failUnlessChanged = (error: CommandFailed) =>
      Effect.flatMap(Operator.leaderStatus(nodes), (status) => {
        const isChanged = status.members.some(({ id, membership }) => id === nodeId && membership === wanted)
        return isChanged
          ? Effect.void
          : Effect.fail(fail(`${change._tag} ${nodeId} failed: ${error.message}`))
      })
    yield* Effect.catch(request, failUnlessChanged)
  },
  (attempt) => Effect.retry(attempt, { times: 2 })
)
