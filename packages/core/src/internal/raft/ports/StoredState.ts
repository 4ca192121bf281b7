/**
 * What a batch of writes does to a log, and when a batch is invalid. Storage adapters and their tests share
 * these functions, so that all of them follow the same rules. `RaftStorage` has the interface that an adapter
 * implements.
 *
 * The log is a list of _blocks_, each of which holds consecutive entries. Its _base_ is the entry just before
 * the first one that compaction has left. A _batch_ is a set of changes that become durable together. It
 * first truncates the log, then moves the base, and then appends blocks.
 *
 * An adapter that holds its entries in memory keeps a {@link StoredState}. To validate batches, a
 * {@link LogExtent} is enough.
 */
import * as LogEntry from "../model/LogEntry.ts"
import type { EntryBlock, EntryId } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import * as Term from "../model/Term.ts"
import type { HardState, WriteBatch } from "./RaftStorage.ts"

/**
 * The contents of a store: the result of all its batches.
 *
 * @since 0.1.0
 * @category models
 */
export interface StoredState {
  hardState: HardState
  base: EntryId
  /** The entries after `base`. */
  readonly blocks: Array<EntryBlock>
  committed: LogIndex.LogIndex
}

/**
 * The contents of a new store.
 *
 * @since 0.1.0
 * @category functions
 */
export const emptyState = (): StoredState => ({
  hardState: { currentTerm: Term.zero, votedFor: null },
  base: { index: LogIndex.zero, term: Term.zero },
  blocks: [],
  committed: LogIndex.zero
})

/**
 * Index of the last entry, or of the base if there is none.
 *
 * @since 0.1.0
 * @category functions
 */
export const lastIndexOf = (state: StoredState): LogIndex.LogIndex =>
  state.blocks.length === 0 ? state.base.index : LogEntry.lastIndex(state.blocks[state.blocks.length - 1]!)

/**
 * Where a log begins and ends, and how much of it is committed: enough to validate the next batch.
 *
 * @since 0.1.0
 * @category models
 */
export interface LogExtent {
  /** The entry before the first one. */
  readonly base: EntryId
  /** Index of the last entry, or of the base if there is none. */
  readonly lastIndex: LogIndex.LogIndex
  readonly committed: LogIndex.LogIndex
}

/**
 * The extent of a stored log: its base, its last index and its commit index.
 *
 * @since 0.1.0
 * @category functions
 */
export const extentOf = (state: StoredState): LogExtent => ({
  base: state.base,
  lastIndex: lastIndexOf(state),
  committed: state.committed
})

/**
 * The extent of a log after a valid batch.
 *
 * @since 0.1.0
 * @category functions
 */
export const extentAfter = (log: LogExtent, batch: WriteBatch): LogExtent => ({
  base: baseAfter(log, batch),
  lastIndex:
    batch.blocks.length === 0
      ? lastIndexBeforeBlocks(log, batch)
      : LogEntry.lastIndex(batch.blocks[batch.blocks.length - 1]!),
  committed: committedAfter(log, batch)
})

/** The commit index after a batch. It never decreases. */
const committedAfter = ({ committed }: Pick<LogExtent, "committed">, batch: WriteBatch): LogIndex.LogIndex =>
  batch.committed === undefined ? committed : LogIndex.max(committed, batch.committed)

/** The base after a batch. It never moves back. */
const baseAfter = (log: LogExtent, { base }: WriteBatch): EntryId =>
  base !== undefined && base.index > log.base.index ? base : log.base

/**
 * Where the log ends once a batch's truncation and base are applied, but before its blocks are appended. If
 * the new base is after all remaining entries, the log is empty and ends at that base.
 */
const lastIndexBeforeBlocks = (log: LogExtent, batch: WriteBatch): LogIndex.LogIndex => {
  const { truncateFrom } = batch
  const lastKeptIndex =
    truncateFrom === undefined ? log.lastIndex : LogIndex.min(log.lastIndex, LogIndex.plus(truncateFrom, -1))
  return LogIndex.max(lastKeptIndex, baseAfter(log, batch).index)
}

/**
 * Why a batch is invalid for a log, or `undefined` if it is valid. A batch is invalid if it truncates
 * compacted or committed entries, leaves a gap, repeats existing entries, has blocks with decreasing terms,
 * or has a commit index after the end of the log.
 *
 * @since 0.1.0
 * @category functions
 */
export const validateBatch = (log: LogExtent, batch: WriteBatch): string | undefined => {
  const { committed, truncateFrom } = batch
  if (truncateFrom !== undefined) {
    if (truncateFrom <= log.base.index)
      return `it removes entries from index ${truncateFrom} on, but the log begins after ${log.base.index}`
    if (truncateFrom <= log.committed && !compactsAllCommitted(log, batch))
      return `it removes entries from index ${truncateFrom} on, but all entries up to ${log.committed} are committed`
  }

  let nextIndex = LogIndex.plus(lastIndexBeforeBlocks(log, batch), 1)
  let lastTerm = Term.zero
  for (const block of batch.blocks) {
    if (block.firstIndex !== nextIndex)
      return `expected a block that begins at index ${nextIndex}, got one that begins at ${block.firstIndex}`
    if (block.firstTerm < lastTerm)
      return `a block of term ${block.firstTerm} follows a block of term ${lastTerm}`
    lastTerm = block.lastTerm
    nextIndex = LogIndex.plus(LogEntry.lastIndex(block), 1)
  }

  if (committed !== undefined && committed >= nextIndex)
    return `its commit index is ${committed}, but the log ends at ${nextIndex - 1}`
  return undefined
}

/**
 * Whether the base after a batch is at or beyond the log's commit index. A snapshot then covers all committed
 * entries, so the batch may truncate them. That happens when a leader's snapshot replaces the whole log.
 */
const compactsAllCommitted = (log: LogExtent, batch: WriteBatch): boolean =>
  baseAfter(log, batch).index >= log.committed

/**
 * Why the log cannot be compacted to the base of a batch, or `undefined` if it can. `snapshot` is the store's
 * newest snapshot, which must cover the entries up to that base.
 *
 * @since 0.1.0
 * @category functions
 */
export const validateBase = (
  { base }: WriteBatch,
  snapshot: SnapshotMeta | undefined
): string | undefined => {
  const snapshotIndex = snapshot?.lastIndex ?? LogIndex.zero
  return base === undefined || base.index <= snapshotIndex
    ? undefined
    : `the log begins after index ${base.index}, but the newest snapshot ends at index ${snapshotIndex}`
}

/**
 * Applies a valid batch to the contents of a store, without copying entries.
 *
 * @since 0.1.0
 * @category functions
 */
export const applyBatch = (state: StoredState, batch: WriteBatch): void => {
  if (batch.hardState !== undefined) state.hardState = batch.hardState
  if (batch.truncateFrom !== undefined) truncateBlocks(state.blocks, batch.truncateFrom)
  if (batch.base !== undefined && batch.base.index > state.base.index) compactTo(state, batch.base)
  for (const block of batch.blocks) state.blocks.push(block)
  state.committed = committedAfter(state, batch)
}

/** Makes `base` the base of the log, and removes the entries up to and including it. */
const compactTo = (state: StoredState, base: EntryId): void => {
  state.base = base
  const kept = LogEntry.dropBefore(state.blocks, LogIndex.plus(base.index, 1))
  // The blocks are pushed one by one. `push(...kept)` would fail for a long log, because the number of
  // arguments is limited.
  state.blocks.length = 0
  for (const block of kept) state.blocks.push(block)
}

/** Removes the entries from index `from` on, in place. */
export const truncateBlocks = (blocks: Array<EntryBlock>, from: LogIndex.LogIndex): void => {
  while (blocks.length > 0 && blocks[blocks.length - 1]!.firstIndex >= from) blocks.pop()
  // The last remaining block begins before `from`, but may reach beyond it. Replace it with its part before
  // `from`.
  const lastBlock = blocks.pop()
  if (lastBlock === undefined) return
  const lastKeptIndex = LogIndex.min(LogEntry.lastIndex(lastBlock), LogIndex.plus(from, -1))
  blocks.push(LogEntry.slice(lastBlock, lastBlock.firstIndex, lastKeptIndex))
}
