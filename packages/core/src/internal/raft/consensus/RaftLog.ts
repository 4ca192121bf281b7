/**
 * The log in memory: entries by index, with the term of each (paper, section 5.3).
 *
 * A `RaftLog` is an immutable view of append-only blocks. Appending to the newest view pushes onto the shared
 * arrays without a copy; older views ignore anything past their own end. All other changes (an append to an
 * older view, a truncation) copy the list of blocks, never the entries.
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
  /** In order; only the first `blockCount` belong to this view. Shared and append-only. */
  readonly blocks: Array<EntryBlock>
  /** `blockEnds[i]`: bytes of all blocks up to and including `i`. Shared and append-only. */
  readonly blockEnds: Array<number>
  readonly blockCount: number
  /** Index of the last entry, or of the base if the log is empty. */
  readonly lastIndex: LogIndex.LogIndex
  /** Term of the last entry, or of the base if the log is empty. */
  readonly lastTerm: Term.Term
}

const beginning: EntryId = { index: LogIndex.zero, term: Term.zero }

/** An empty log that begins after `base`. */
export const empty = (base: EntryId = beginning): RaftLog => ({
  base,
  blocks: [],
  blockEnds: [],
  blockCount: 0,
  lastIndex: base.index,
  lastTerm: base.term
})

/** A log of consecutive blocks, the first of which begins right after `base`. */
export const fromBlocks = (blocks: ReadonlyArray<EntryBlock>, base: EntryId = beginning): RaftLog =>
  blocks.reduce(append, empty(base))

/** The log with one more block, which must begin right after the last entry. */
export const append = (log: RaftLog, block: EntryBlock): RaftLog => {
  if (block.firstIndex !== log.lastIndex + 1) {
    throw new Error(`Cannot append a block that begins at ${block.firstIndex} after index ${log.lastIndex}`)
  }
  const isNewest = log.blocks.length === log.blockCount
  const blocks = isNewest ? log.blocks : log.blocks.slice(0, log.blockCount)
  const blockEnds = isNewest ? log.blockEnds : log.blockEnds.slice(0, log.blockCount)
  blockEnds.push((log.blockCount === 0 ? 0 : blockEnds[log.blockCount - 1]!) + block.bytes.byteLength)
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
  const position = positionOf(log, index)
  const kept = log.blocks.slice(0, position)
  const cut = log.blocks[position]!
  if (cut.firstIndex < index) kept.push(LogEntry.slice(cut, cut.firstIndex, LogIndex.plus(index, -1)))
  return fromBlocks(kept, log.base)
}

/**
 * The log without the entries up to `index`, which must be in the log or its base. Only the first remaining
 * block is sliced: there can be a hundred thousand blocks, and this runs in a turn of the actor.
 */
export const compactTo = (log: RaftLog, index: LogIndex.LogIndex): RaftLog => {
  if (index <= log.base.index) return log
  const base: EntryId = { index, term: termAt(log, index)! }
  if (index === log.lastIndex) return empty(base)
  const position = positionOf(log, LogIndex.plus(index, 1))
  const blocks = log.blocks.slice(position, log.blockCount)
  const cut = blocks[0]!
  blocks[0] = LogEntry.slice(cut, LogIndex.plus(index, 1), LogEntry.lastIndex(cut))
  const droppedBytes = log.blockEnds[position]! - blocks[0].bytes.byteLength
  const blockEnds = log.blockEnds.slice(position, log.blockCount).map((end) => end - droppedBytes)
  return { ...log, base, blocks, blockEnds, blockCount: blocks.length }
}

/**
 * The position of the block that contains `index`, which must be in the log. Usually it is one of the last,
 * so the search starts at the end with doubling steps, followed by a binary search.
 */
const positionOf = (log: RaftLog, index: LogIndex.LogIndex): number => {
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
  return LogEntry.termAt(log.blocks[positionOf(log, index)]!, index)
}

/** The entry at `index`, which must be in the log. */
export const entryAt = (log: RaftLog, index: LogIndex.LogIndex): LogEntry.LogEntry =>
  LogEntry.entryAt(log.blocks[positionOf(log, index)]!, index)

/** The size in bytes of the entries from `from` to `to` inclusive; 0 when there are none. */
export const bytesBetween = (log: RaftLog, from: LogIndex.LogIndex, to: LogIndex.LogIndex): number =>
  from > to ? 0 : bytesUpTo(log, to) - bytesUpTo(log, LogIndex.plus(from, -1))

const bytesUpTo = (log: RaftLog, index: LogIndex.LogIndex): number => {
  if (index <= log.base.index) return 0
  const position = positionOf(log, index)
  const block = log.blocks[position]!
  const before = position === 0 ? 0 : log.blockEnds[position - 1]!
  return before + LogEntry.bytesBetween(block, block.firstIndex, index)
}

/**
 * Blocks starting at `from`, with as many whole entries as fit into `maxBytes` and `maxEntries`, but at least
 * one entry. Empty when `from` is past the end.
 */
export const blocksFrom = (
  log: RaftLog,
  from: LogIndex.LogIndex,
  bounds: { readonly maxBytes: number; readonly maxEntries: number }
): ReadonlyArray<EntryBlock> => {
  const blocks: Array<EntryBlock> = []
  if (from > log.lastIndex) return blocks
  let bytes = 0
  let next = from
  const lastAllowed = Math.min(log.lastIndex, from + bounds.maxEntries - 1)
  for (let position = positionOf(log, from); position < log.blockCount && next <= lastAllowed; position++) {
    const block = log.blocks[position]!
    const last = fittingIndex(
      block,
      next,
      Math.min(LogEntry.lastIndex(block), lastAllowed),
      bounds.maxBytes - bytes
    )
    if (last < next && blocks.length > 0) break
    const taken = LogEntry.slice(block, next, LogIndex.max(next, last))
    blocks.push(taken)
    bytes += taken.bytes.byteLength
    next = LogIndex.plus(LogEntry.lastIndex(taken), 1)
    if (last < LogEntry.lastIndex(block)) break
  }
  return blocks
}

/**
 * The last index up to `to` such that the entries of `block` from `from` on fit into `maxBytes`; `from - 1`
 * if not even the first one fits.
 */
const fittingIndex = (
  block: EntryBlock,
  from: LogIndex.LogIndex,
  to: number,
  maxBytes: number
): LogIndex.LogIndex => {
  let last = to as LogIndex.LogIndex
  if (LogEntry.bytesBetween(block, from, last) <= maxBytes) return last
  let low = from - 1
  while (low < last) {
    const middle = LogIndex.plus(LogIndex.zero, Math.ceil((low + last) / 2))
    if (LogEntry.bytesBetween(block, from, middle) <= maxBytes) low = middle
    else last = LogIndex.plus(middle, -1)
  }
  return last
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
    const block = log.blocks[positionOf(log, LogIndex.plus(first, -1))]!
    // A block with a single term is skipped in one step.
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
  // Terms never decrease along a log, so the entries up to this term are a prefix of the log.
  while (low < high) {
    const middle = LogIndex.plus(LogIndex.zero, Math.ceil((low + high) / 2))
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
