/**
 * Upgrades the state machine's version, like rabbitmq/ra: the leader proposes the highest version that every member
 * supports according to the attributes that the members exchange when they connect.
 *
 * The version changes at one index of the log, by an entry of the kind `Upgrade`, so that every copy behaves the same
 * from there on. An upgrade to a version that is not newer has no effect.
 */
import * as Effect from "effect/Effect"
import { constUndefined, constVoid } from "effect/Function"
import * as Result from "effect/Result"
import { messageOf } from "../../RaftError.ts"
import * as NodeState from "../consensus/NodeState.ts"
import type { Machine } from "../model/Machine.ts"
import * as SupportedVersion from "../model/SupportedVersion.ts"
import type { MachineSnapshot } from "../model/Snapshot.ts"
import { toPayload } from "../model/UpgradeEntry.ts"
import type { DiskSnapshots } from "./DiskSnapshots.ts"
import * as Replica from "./Replica.ts"
import type { RunningNode } from "./RunningNode.ts"

/** After a failed rehearsal. The state may have changed by then. */
const retryMillis = 60_000

/** Runs until the group has the highest version that this node supports. */
export const run = Effect.fnUntraced(function* (
  node: RunningNode,
  machine: Machine,
  onDisk: DiskSnapshots | undefined
) {
  const supported = SupportedVersion.highest(machine, node.state().config)
  while (node.machineVersion() < supported) {
    const state = node.state()
    // With a timeout, because a peer may restart with a newer binary, which changes nothing in the status.
    const changed = node.nextStatus(node.nowMillis() + state.config.electionTimeoutMillis)
    const versions = NodeState.peersOf(state).map((peer) =>
      SupportedVersion.fromAttributes(node.attributesOf(peer))
    )
    const common = Math.min(supported, ...versions)
    // The rehearsal needs the state with all entries of earlier terms.
    const isReady = state.role._tag === "Leader" && common > node.machineVersion()
    if (isReady && Result.isSuccess(yield* Effect.result(node.confirmRead({ mayUseLease: false })))) {
      const problem = yield* onDisk === undefined
        ? Effect.match(rehearse(machine, node.snapshot(), common), {
            onSuccess: constUndefined,
            onFailure: ({ cause }) => messageOf(cause)
          })
        : Effect.catch(onDisk.rehearse(common), ({ message }) => Effect.succeed(message))
      if (problem !== undefined) {
        yield* Effect.logError(describeFailure(node.machineVersion(), common, problem))
        yield* Effect.sleep(retryMillis)
        continue
      }
      // If the proposal fails, it is tried again, or another node has become the leader.
      yield* Effect.result(node.propose({ kind: "Upgrade", payload: toPayload(common) }))
    }
    yield* changed
  }
})

/**
 * Upgrades a copy of the state, and encodes the result. A migration that throws after its entry is committed would stop
 * every node, and the previous binary could no longer read the log.
 */
const rehearse = Effect.fnUntraced(function* (
  machine: Machine,
  { meta, chunks }: MachineSnapshot,
  to: number
) {
  const inSteps = (bytes: Iterable<Uint8Array>, use: (chunk: Uint8Array) => void) => {
    const iterator = bytes[Symbol.iterator]()
    const step = Effect.try(() => {
      const next = iterator.next()
      if (next.done !== true) use(next.value)
      return next.done === true
    })
    return Effect.repeat(Effect.tap(step, Effect.yieldNow), { until: (isDone) => isDone })
  }
  const copy = yield* Effect.try(() => Replica.make(machine))
  const restoration = yield* Effect.try(() => copy.restore(meta))
  yield* inSteps(chunks, (chunk) => {
    restoration.add(chunk)
    // A chunk that was encoded in one step is also decoded in one.
    while (restoration.step?.() === true);
  })
  const upgraded = yield* Effect.try(() => {
    restoration.finish()
    copy.upgrade(meta.lastIndex, to)
    return copy.snapshot()
  })
  yield* inSteps(upgraded.chunks, constVoid)
})

const describeFailure = (from: number, to: number, problem: string): string =>
  `The group stays at version ${from} of its state machine, because the migration to version ${to} failed on a copy of ` +
  `the state: ${problem}. Nothing was changed. Deploy a binary with a correct migration, or the previous one`
