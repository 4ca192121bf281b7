/**
 * The position that an `OnDiskStateMachine` stores with each write, and the check that a state and a log
 * belong together.
 *
 * A position identifies the store as well as the index; otherwise another node's database with a plausible
 * index would be accepted. It does not identify the cluster, because a recovery changes the cluster's id.
 */
import * as Effect from "effect/Effect"
import { InvalidOptions } from "../../../RaftConfig.ts"
import { describeError, ifOthersHaveLeader, messageOf } from "../../util/ErrorText.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { StoreId } from "../model/NodeId.ts"
import type { OnDiskStateMachine } from "../ports/OnDiskStateMachine.ts"
import { IoFailed, type RecoveredState, StorageError } from "../ports/RaftStorage.ts"

export const format = (storeId: StoreId, index: LogIndex.LogIndex): string => `${storeId}:${index}`

const parse = (position: unknown) => {
  const [, storeId, index] =
    (typeof position === "string" && /^([0-9a-f]{32}):(\d{1,15})$/.exec(position)) || []
  return index === undefined ? undefined : { storeId, index: LogIndex.LogIndex.make(Number(index)) }
}

/** The error for a failed state machine call that does not stop the node. */
export const toIoFailed = (operation: string, cause: unknown): StorageError =>
  cause instanceof StorageError
    ? cause
    : new StorageError({
        reason: new IoFailed({ operation, location: "the state machine", detail: describeError(cause) })
      })

export const rebuild =
  `${ifOthersHaveLeader}, you can instead rebuild the node: empty both its directory and its database, and it will get the data from the leader. ` +
  "If they have no leader, delete nothing: this node may have the last copy of some writes (docs/guides/machines/own-storage-engine.md)"

const refuse = (cause: string, cure: string) =>
  new InvalidOptions({ option: "directory", detail: `${cause}; nothing was changed. ${cure}. ${rebuild}` })

/**
 * Returns the index up to which the state reflects this store's log, or `undefined` if the stored snapshot
 * must be installed first. Fails if the state and the log do not belong together.
 */
export const find = Effect.fnUntraced(function* (
  machine: OnDiskStateMachine["Service"],
  recovered: RecoveredState
) {
  const { base, blocks, identity, snapshot } = recovered
  const ask = <A>(name: string, effect: Effect.Effect<A, unknown>) =>
    Effect.mapError(effect, (cause) => toIoFailed(name, cause))
  const stored = yield* ask("position", machine.position)
  const position = parse(stored)
  const index = position?.storeId === identity?.storeId ? position?.index : undefined

  // An interrupted install can leave the database in any state, so its contents do not tell us who owns it.
  if (snapshot?.["isExport"] === true) {
    if ((index ?? 0) < snapshot.lastIndex) return undefined
  } else if (snapshot !== undefined && snapshot.ownFileBytes === undefined)
    return yield* refuse("it contains a snapshot from a service on Raft.layer", "Use a different directory")

  const flushedIndex = snapshot?.lastIndex ?? 0
  const lastIndex = Math.max(base.index, flushedIndex, ...blocks.slice(-1).map(LogEntry.lastIndex))
  if (stored === undefined) {
    if (!(yield* ask("isEmpty", machine.isEmpty)))
      return yield* refuse(
        "the state machine's database has data, but no position, so it was not written through this log",
        "To replicate an existing database, start a new cluster from it with OnDiskRaft.seed"
      )
    if (flushedIndex === 0) return LogIndex.zero
    return yield* refuse(
      `the state machine's database is empty, but it had applied the log up to index ${flushedIndex}`,
      "Check the path of the database, and that its volume is mounted"
    )
  }
  if (position === undefined)
    return yield* refuse(
      `the state machine's position is ${messageOf(stored).slice(0, 100)}, which was never passed to apply`,
      "Return exactly the string that apply stored, or undefined"
    )
  if (index === undefined)
    return yield* refuse(
      "the state machine's database belongs to a different log: to another node or group, or to this node before its directory was emptied",
      "Check the paths of the database and of the directory"
    )
  if (index < flushedIndex)
    return yield* refuse(
      `the state machine's database is too old: it is at index ${index}, but it had flushed index ${flushedIndex}`,
      "If it was replaced by an older copy, put the current one back. If it was not, its flush does not make writes durable: fix that"
    )
  if (index > lastIndex)
    return yield* refuse(
      `the state machine's database is ahead of its log: it is at index ${index}, but the log ends at ${lastIndex}`,
      "If the directory was replaced by an older copy, put the current one back"
    )
  return index
})
