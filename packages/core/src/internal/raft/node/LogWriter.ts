/**
 * Writes the log to storage: a fiber that takes writes from a Queue.
 *
 * While a write is in progress, all later ones wait and are then written together (group commit). After each
 * write the actor receives the sequence number up to which everything is durable. A failed write stops the
 * node and is never retried.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import { OnBlockingFsync } from "../ports/BlockingFsync.ts"
import type { StorageError, WriteBatch } from "../ports/RaftStorage.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { Node } from "./Node.ts"

interface Writer extends Pick<Node, "nowMillis" | "pauses" | "writes"> {
  readonly store: Pick<Node["store"], "write">
  readonly mailbox: Pick<Node["mailbox"], "post">
  readonly health: Pick<Node["health"], "onWritten">
}

/**
 * Runs until the storage fails.
 *
 * `writes` needs no capacity limit. On a follower it is bounded by the leader's limits on in-flight entries.
 * A leader whose disk has stalled steps down if another voter stores its entries (see StepDown). Otherwise it
 * commits nothing, and `maxUncommittedBytes` is the bound.
 */
export const run = (node: Writer): Effect.Effect<never, StorageError> =>
  Effect.gen(function* () {
    const { health, nowMillis, pauses, store, writes } = node
    const onPersisted = node.mailbox.post
    while (true) {
      const batch = yield* Queue.takeAll(writes)
      const startMillis = nowMillis()
      const pausedBeforeMillis = pauses.ownTotalAt(startMillis)
      yield* store.write(mergeAll(batch))
      const endMillis = nowMillis()
      const pausedMillis = pauses.ownTotalAt(endMillis) - pausedBeforeMillis
      const writeMillis = Math.max(0, endMillis - startMillis - pausedMillis)
      health.onWritten(writeMillis, pausedMillis)
      const { writeSeq, lastIndex } = batch.at(-1)!
      onPersisted({ _tag: "Persisted", writeSeq, lastIndex, writeMillis })
      yield* Metric.update(RaftMetrics.fsyncSeconds, writeMillis / 1000)
    }
  }).pipe(Effect.provideService(OnBlockingFsync, node.pauses.onBlockingFsync))

/** Combines several writes into one. */
const mergeAll = (batches: ReadonlyArray<WriteBatch>): WriteBatch => batches.reduce(merge)

/**
 * Combines two writes into one. A truncation in the second removes blocks of the first. If it removes all of
 * them, it may also remove entries that are already on disk.
 */
export const merge = (first: WriteBatch, second: WriteBatch): WriteBatch => {
  const hardState = second.hardState ?? first.hardState
  const { truncateFrom: cut } = second
  const kept = cut === undefined ? first.blocks : first.blocks.flatMap((block) => keepBefore(block, cut))
  const mayCutStoredEntries = cut !== undefined && kept.length === 0
  const truncateFrom =
    mayCutStoredEntries && cut < (first.truncateFrom ?? Infinity) ? cut : first.truncateFrom
  const base = laterBase(first.base, second.base)
  const committed = laterIndex(first.committed, second.committed)
  const above = base === undefined ? kept : LogEntry.dropBefore(kept, LogIndex.plus(base.index, 1))
  return {
    ...(hardState === undefined ? undefined : { hardState }),
    ...(truncateFrom === undefined ? undefined : { truncateFrom }),
    ...(base === undefined ? undefined : { base }),
    ...(committed === undefined ? undefined : { committed }),
    blocks: above.concat(second.blocks)
  }
}

/** The later of two log bases: the beginning of a log never moves back. */
const laterBase = (first: EntryId | undefined, second: EntryId | undefined): EntryId | undefined =>
  first === undefined || (second !== undefined && second.index > first.index) ? second : first

/** The later of two commit indexes. */
const laterIndex = (
  first: LogIndex.LogIndex | undefined,
  second: LogIndex.LogIndex | undefined
): LogIndex.LogIndex | undefined =>
  first === undefined || second === undefined ? (second ?? first) : LogIndex.max(first, second)

const keepBefore = (block: LogEntry.EntryBlock, index: LogIndex.LogIndex): Array<LogEntry.EntryBlock> => {
  if (LogEntry.lastIndex(block) < index) return [block]
  return block.firstIndex >= index ? [] : [LogEntry.slice(block, block.firstIndex, LogIndex.plus(index, -1))]
}
