/**
 * Has the cluster apply the migrations that this binary lists and the state lacks, one after the other.
 *
 * The node sends the next one to the leader, which proposes it even if its own binary is older. Only members can send that
 * message. It has no reply: the node sees the outcome when it applies the entry, and asks again until then.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as NodeState from "../consensus/NodeState.ts"
import { describeMigration } from "../machine/MigrationList.ts"
import { until } from "../model/Condition.ts"
import * as ErrorText from "../model/ErrorText.ts"
import type { RequestMigration } from "../model/RaftMessage.ts"
import * as MigrationHistory from "../replica/MigrationHistory.ts"
import type { Replica } from "../replica/Replica.ts"
import type { Node } from "./Node.ts"
import type { Peers } from "./Peers.ts"
import type { RunningNode } from "./RunningNode.ts"

/** The requests that this node has got as the leader. One that is dropped is sent again. */
export type Requests = Queue.Queue<RequestMigration>

export const makeRequests: Effect.Effect<Requests> = Queue.sliding<RequestMigration>(16)

/** Proposes the requested migrations one at a time, so that the requests of several nodes make one entry. */
export const serve = Effect.fnUntraced(function* (
  running: RunningNode,
  replica: Replica,
  requests: Requests
) {
  const { machine, migrations } = replica
  const own = new Set(MigrationHistory.hashList(machine.migrations!.list).map(({ hash }) => hash))
  while (true) {
    const { machine: id, migration } = yield* Queue.take(requests)
    if (id !== machine.id || MigrationHistory.isSettled(migrations(), migration)) continue
    const earlier = migrations().failures
    // If the proposal fails, its sender asks again.
    yield* Effect.result(running.propose(MigrationHistory.toEntry(machine, migration)))
    // The failure of one of this binary's own migrations stops the node, which logs it.
    const unreported = migrations().failures.filter(
      (failure) => !earlier.includes(failure) && !own.has(failure.hash)
    )
    for (const { error } of unreported)
      yield* Effect.logWarning(
        ErrorText.escape(
          `${machine.name}: ${describeMigration(migration)} has failed, and changed nothing: ${error}`
        )
      )
  }
})

/** Opens the gate when the state has all migrations of this binary. Fails, which stops the node, if it never will. */
export const run = Effect.fnUntraced(function* (
  node: Node,
  running: RunningNode,
  replica: Replica,
  { requests, send }: Pick<Peers, "send"> & { readonly requests: Requests }
) {
  const { lifecycle, machine, migrations } = replica
  const list = MigrationHistory.hashList(machine.migrations!.list)
  const findNext = () => list[migrations().hashes.length]
  const findChanged = () => MigrationHistory.findChanged(machine.name, migrations(), list)
  const isDecided = () => lifecycle() === "Removed" || findNext() === undefined || findChanged() !== undefined
  const startIndex = node.state().commitIndex
  let logged: MigrationHistory.Listed | undefined

  const request = Effect.fnUntraced(function* (next: MigrationHistory.Listed) {
    const { migration } = next
    const state = node.state()
    const leader = NodeState.leaderOf(state)
    if (leader === null) return
    // A new cluster gets its whole list, which is no news.
    if (next !== logged && node.recovered.history !== "None")
      yield* Effect.logInfo(`${machine.name}: waiting for ${describeMigration(migration)}`)
    logged = next
    const message = {
      _tag: "RequestMigration",
      term: state.currentTerm,
      machine: machine.id,
      migration
    } as const
    if (leader === state.self) yield* Queue.offer(requests, message)
    else send(leader, message)
  })

  const requestOrFail = Effect.fnUntraced(function* (next: MigrationHistory.Listed) {
    const findFailure = () => MigrationHistory.findFailure(machine.name, migrations(), next)
    if (findFailure() === undefined) return yield* request(next)
    // An operator may have asked for a retry in an entry that this node has not applied yet.
    const isCurrent = yield* Effect.isSuccess(running.confirmRead({ mayUseLease: false }))
    const failure = findFailure()
    if (isCurrent && failure !== undefined) return yield* failure
  })

  const requestAll = Effect.gen(function* () {
    // The only voter passes its check before it has replayed its log.
    yield* until(node.applied, (applied) => applied >= startIndex)
    // A machine that is being added waits for all members. If this node were not ready, the rollout would not reach them.
    if (running.migrationGate.isAdding()) node.health.isMigrating = false
    yield* until(node.applied, () => !running.admission.isWaiting(replica))
    while (!isDecided()) {
      const history = migrations()
      const retry = running.nextStatus(node.nowMillis() + node.config.electionTimeoutMillis)
      yield* requestOrFail(findNext()!)
      yield* Effect.raceFirst(
        until(node.applied, () => migrations() !== history),
        retry
      )
    }
  })

  node.health.isMigrating = true
  // The log may have the migrations already. Only a request needs the start check.
  if (!isDecided()) yield* Effect.raceFirst(until(node.applied, isDecided), node.checked.whenOpen(requestAll))
  const changed = findChanged()
  if (changed !== undefined) return yield* changed
  node.health.isMigrating = false
  running.migrationGate.open()
})
