/**
 * The log in memory: entries by index, with the term of each (paper, section 5.3).
 *
 * The entries are kept in _blocks_, which are runs of consecutive entries in their encoded form (see
 * `LogEntry.EntryBlock`). In this file, an _index_ is the log index of an entry, and a _block number_ is the
 * place of a block in the array `blocks`.
 *
 * A `RaftLog` is immutable, but appending to it must not copy the log. So successive versions share their
 * arrays, and each is a _view_ of the first `blockCount` elements. Appending to the newest view pushes onto
 * the shared arrays, which older views don't notice. Any other change (an append to an older view, a
 * truncation, a compaction) copies the arrays, but never the entries.
 *
 * A log begins after its `base`. A snapshot covers the entries up to the base (section 7).
 */
import type { EntryId } from "../model/LogEntry.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as Term from "../model/Term.ts"

type EntryBlock = LogEntry.EntryBlock

export interface RaftLog {
  /** Index and term of the entry before the first one. It is committed, and the newest snapshot covers it. */
  readonly base: EntryId
  /**
   * The blocks, oldest first. The array is shared and only grows; its first `blockCount` elements belong to
   * this view.
   */
  readonly blocks: Array<EntryBlock>
  /**
   * `blockEnds[i]` is the total size in bytes of the blocks 0 to `i`, so that {@link bytesBetween} need not
   * add them up. It is shared like `blocks`.
   */
  readonly blockEnds: Array<number>
  readonly blockCount: number
  /** Index of the last entry, or of the base if the log is empty. */
  readonly lastIndex: LogIndex.LogIndex
  /** Term of the last entry, or of the base if the log is empty. */
  readonly lastTerm: Term.Term
}

/** The base of a log that has never been compacted. */
const beforeFirstEntry: EntryId = { index: LogIndex.zero, term: Term.zero }

/** An empty log that begins after `base`. */
export const empty = (base: EntryId = beforeFirstEntry): RaftLog => ({
  base,
  blocks: [],
  blockEnds: [],
  blockCount: 0,
  lastIndex: base.index,
  lastTerm: base.term
})

/** A log of consecutive blocks, the first of which begins right after `base`. */
export const fromBlocks = (blocks: ReadonlyArray<EntryBlock>, base: EntryId = beforeFirstEntry): RaftLog =>
  blocks.reduce(append, empty(base))

/** The log with one more block, which must begin right after the last entry. */
export const append = (log: RaftLog, block: EntryBlock): RaftLog => {
  if (block.firstIndex !== log.lastIndex + 1) {
    throw new Error(`Cannot append a block that begins at ${block.firstIndex} after index ${log.lastIndex}`)
  }
  // If another view has already appended to the shared arrays, this one needs copies of its own.
  const isNewestView = log.blocks.length === log.blockCount
  const blocks = isNewestView ? log.blocks : log.blocks.slice(0, log.blockCount)
  const blockEnds = isNewestView ? log.blockEnds : log.blockEnds.slice(0, log.blockCount)
  const bytesBefore = log.blockCount === 0 ? 0 : blockEnds[log.blockCount - 1]!
  blockEnds.push(bytesBefore + block.bytes.byteLength)
  blocks.push(block)
  return {
    base: log.base,
    blocks,
    blockEnds,
    blockCount: log.blockCount + 1,
    lastIndex: LogEntry.lastIndex(block),
    lastTerm: block.lastTerm
  }
}

/** The log without the entry at `index` and all later entries. */
export const truncateFrom = (log: RaftLog, index: LogIndex.LogIndex): RaftLog => {
  if (index > log.lastIndex) return log
  const blockNumber = blockNumberOf(log, index)
  const kept = log.blocks.slice(0, blockNumber)
  // The block that contains `index` may begin with entries that stay.
  const block = log.blocks[blockNumber]!
  if (block.firstIndex < index) kept.push(LogEntry.slice(block, block.firstIndex, LogIndex.plus(index, -1)))
  return fromBlocks(kept, log.base)
}

/**
 * The log without the entries up to `index`, which must not be after the last entry.
 *
 * There can be a hundred thousand blocks, and the node handles no events while this runs. So only the first
 * remaining block is sliced, and the others are reused as they are.
 */
export const compactTo = (log: RaftLog, index: LogIndex.LogIndex): RaftLog => {
  if (index <= log.base.index) return log
  const base: EntryId = { index, term: termAt(log, index)! }
  if (index === log.lastIndex) return empty(base)
  const firstKeptIndex = LogIndex.plus(index, 1)
  const blockNumber = blockNumberOf(log, firstKeptIndex)
  const blocks = log.blocks.slice(blockNumber, log.blockCount)
  const firstBlock = blocks[0]!
  blocks[0] = LogEntry.slice(firstBlock, firstKeptIndex, LogEntry.lastIndex(firstBlock))
  // Everything up to the end of the first remaining block is dropped, except for what is left of that block.
  const droppedBytes = log.blockEnds[blockNumber]! - blocks[0].bytes.byteLength
  const blockEnds = log.blockEnds.slice(blockNumber, log.blockCount).map((end) => end - droppedBytes)
  return { ...log, base, blocks, blockEnds, blockCount: blocks.length }
}

/**
 * The number of the block that contains `index`, which must be in the log. Usually it is one of the last, so
 * the search starts at the end with doubling steps, followed by a binary search.
 */
const blockNumberOf = (log: RaftLog, index: LogIndex.LogIndex): number => {
  // The block is never after `high`. Once the first loop has ended, it is not before `low` either.
  let high = log.blockCount - 1
  let low = high
  for (let step = 1; low > 0 && log.blocks[low]!.firstIndex > index; step *= 2) {
    high = low - 1
    low = Math.max(0, low - step)
  }
  while (low < high) {
    const middle = (low + high + 1) >>> 1
    if (log.blocks[middle]!.firstIndex <= index) low = middle
    else high = middle - 1
  }
  return low
}

/** The term of the entry at `index` or of the base; `undefined` before the base and after the end. */
export const termAt = (log: RaftLog, index: LogIndex.LogIndex): Term.Term | undefined => {
  if (index === log.lastIndex) return log.lastTerm
  if (index === log.base.index) return log.base.term
  if (index < log.base.index || index > log.lastIndex) return undefined
  return LogEntry.termAt(log.blocks[blockNumberOf(log, index)]!, index)
}

/** The entry at `index`, which must be in the log. */
export const entryAt = (log: RaftLog, index: LogIndex.LogIndex): LogEntry.LogEntry =>
  LogEntry.entryAt(log.blocks[blockNumberOf(log, index)]!, index)

/**
 * The size in bytes of the entries from `from` to `to` inclusive; 0 when there are none. Entries up to the
 * base are no longer in the log, and count as 0 bytes.
 */
export const bytesBetween = (log: RaftLog, from: LogIndex.LogIndex, to: LogIndex.LogIndex): number =>
  from > to ? 0 : bytesUpTo(log, to) - bytesUpTo(log, LogIndex.plus(from, -1))

const bytesUpTo = (log: RaftLog, index: LogIndex.LogIndex): number => {
  if (index <= log.base.index) return 0
  const blockNumber = blockNumberOf(log, index)
  const block = log.blocks[blockNumber]!
  const bytesBeforeBlock = blockNumber === 0 ? 0 : log.blockEnds[blockNumber - 1]!
  return bytesBeforeBlock + LogEntry.bytesBetween(block, block.firstIndex, index)
}

/**
 * The entries from `from` on, as blocks: as many as fit into `maxBytes` and `maxEntries`. The first entry is
 * included even if it is larger than `maxBytes`, because it could otherwise never be sent. The result is
 * empty if `from` is past the end of the log.
 */
export const blocksFrom = (
  log: RaftLog,
  from: LogIndex.LogIndex,
  bounds: { readonly maxBytes: number; readonly maxEntries: number }
): ReadonlyArray<EntryBlock> => {
  const blocks: Array<EntryBlock> = []
  if (from > log.lastIndex) return blocks
  let takenBytes = 0
  let nextIndex = from
  const lastAllowedIndex = Math.min(log.lastIndex, from + bounds.maxEntries - 1)
  for (
    let blockNumber = blockNumberOf(log, from);
    blockNumber < log.blockCount && nextIndex <= lastAllowedIndex;
    blockNumber++
  ) {
    const block = log.blocks[blockNumber]!
    const lastWantedIndex = Math.min(LogEntry.lastIndex(block), lastAllowedIndex) as LogIndex.LogIndex
    const fittingIndex = lastFittingIndex(block, nextIndex, lastWantedIndex, bounds.maxBytes - takenBytes)
    const doesNothingFit = fittingIndex < nextIndex
    if (doesNothingFit && blocks.length > 0) break
    // If not even the very first entry fits, it is taken anyway.
    const taken = LogEntry.slice(block, nextIndex, LogIndex.max(nextIndex, fittingIndex))
    blocks.push(taken)
    takenBytes += taken.bytes.byteLength
    nextIndex = LogIndex.plus(LogEntry.lastIndex(taken), 1)
    // A limit was reached within this block.
    if (fittingIndex < LogEntry.lastIndex(block)) break
  }
  return blocks
}

/**
 * The last index up to `to` such that the entries of `block` from `from` to that index fit into `maxBytes`;
 * `from - 1` if not even the first one fits.
 */
const lastFittingIndex = (
  block: EntryBlock,
  from: LogIndex.LogIndex,
  to: LogIndex.LogIndex,
  maxBytes: number
): LogIndex.LogIndex => {
  if (LogEntry.bytesBetween(block, from, to) <= maxBytes) return to
  // A binary search. The entries up to `low` fit, and the result is at most `high`.
  let low = from - 1
  let high = to
  while (low < high) {
    const middle = Math.ceil((low + high) / 2) as LogIndex.LogIndex
    if (LogEntry.bytesBetween(block, from, middle) <= maxBytes) low = middle
    else high = LogIndex.plus(middle, -1)
  }
  return high
}

/** The blocks of the entries from `from` to `to` inclusive. Both must be in the log. */
export const blocksBetween = (
  log: RaftLog,
  from: LogIndex.LogIndex,
  to: LogIndex.LogIndex
): ReadonlyArray<EntryBlock> =>
  from > to ? [] : blocksFrom(log, from, { maxBytes: Number.MAX_SAFE_INTEGER, maxEntries: to - from + 1 })

/** The first index in the log with the same term as the entry at `index`, which must be in the log. */
export const firstIndexOfTermAt = (log: RaftLog, index: LogIndex.LogIndex): LogIndex.LogIndex => {
  const term = termAt(log, index)
  let first = index
  while (first > log.base.index + 1 && termAt(log, LogIndex.plus(first, -1)) === term) {
    const block = log.blocks[blockNumberOf(log, LogIndex.plus(first, -1))]!
    // If the block begins in this term, its entries up to here are all of this term, and are skipped in one
    // step.
    first = block.firstTerm === term ? block.firstIndex : LogIndex.plus(first, -1)
  }
  return first
}

/** The last index up to `from` with a term of at most `term`, or the base's index if there is none. */
export const lastIndexUpToTerm = (
  log: RaftLog,
  from: LogIndex.LogIndex,
  term: Term.Term
): LogIndex.LogIndex => {
  let low: number = log.base.index
  let high = LogIndex.max(log.base.index, LogIndex.min(from, log.lastIndex))
  // Terms never decrease along a log, so a binary search between `low` and `high` finds the index.
  while (low < high) {
    const middle = Math.ceil((low + high) / 2) as LogIndex.LogIndex
    if (termAt(log, middle)! <= term) low = middle
    else high = LogIndex.plus(middle, -1)
  }
  return high
}

/** The timestamp of the last entry in milliseconds since the epoch; 0 when the log is empty. */
export const lastTimestampMillis = (log: RaftLog): number =>
  log.blockCount === 0 ? 0 : entryAt(log, log.lastIndex).timestampMillis

/** Whether a candidate's log is at least as up-to-date as this one (section 5.4.1). */
export const isCandidateUpToDate = (
  log: RaftLog,
  other: { readonly lastLogIndex: LogIndex.LogIndex; readonly lastLogTerm: Term.Term }
): boolean =>
  other.lastLogTerm > log.lastTerm ||
  (other.lastLogTerm === log.lastTerm && other.lastLogIndex >= log.lastIndex)
