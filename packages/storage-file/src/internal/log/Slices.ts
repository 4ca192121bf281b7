/**
 * An index of where the entries are in the files of the write-ahead log, its segments. With it, a leader can
 * read old entries for a peer without reading whole files (`RetainedSegments`).
 *
 * A _slice_ is a run of records in one segment that is read at once. Together, the slices of a log hold
 * consecutive entries, up to the log's last one. Installing a snapshot can leave a gap in the entries. Those
 * before the gap are of no use to a peer, so their slices are dropped.
 *
 * A segment also contains entries that a later batch has truncated, so its records alone don't say which
 * entries are valid. The slices do, because every later batch has been applied to them.
 *
 * A read fails with `DamagedStore` if any of its records is not intact. It never returns only the intact
 * part, because the damaged record may have truncated some of those entries.
 */
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex, truncateBlocks } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { damaged } from "../fs/FileErrors.ts"
import type { ReadableFile } from "../fs/LogFileSystem.ts"
import * as Record from "./Record.ts"
import * as SectorFormat from "./SectorFormat.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as SegmentReader from "./SegmentReader.ts"

export interface Slice {
  readonly segmentNumber: number
  /**
   * The header of the segment. It is `undefined` in a _placeholder_, which stands for a whole retained
   * segment that was found at the start, and of which only the name has been read. See {@link scan}.
   */
  readonly header: SegmentHeader.SegmentHeader | undefined
  readonly firstIndex: number
  /** The last valid entry. The records may contain later ones, which have been truncated. */
  lastIndex: number
  /** The logical offset (`SectorFormat`) of the first record. */
  readonly start: number
  /** The logical offset after the last record. */
  end: number
  /** How many records with entries have been added to the slice. */
  recordCount: number
}

/** The placeholder that stands for a retained segment until its file is first read. */
export const placeholderFor = (segment: SegmentHeader.RetainedSegment): Slice => ({
  segmentNumber: segment.number,
  header: undefined,
  firstIndex: segment.firstIndex,
  lastIndex: segment.lastIndex,
  start: 0,
  end: segment.fileBytes,
  recordCount: 0
})

/**
 * A slice is checked and decoded on the event loop. These limits keep that to a few milliseconds. A single
 * record that is larger gets a slice of its own.
 */
const maxSliceBytes = 4 * 1024 * 1024
const maxSliceRecords = 2048

/**
 * Applies a batch to the slices. Its record is between the logical offsets `start` and `end` of the segment
 * with this header. Its entries extend the last slice if they fit, and otherwise begin a new one.
 */
export const add = (
  slices: Array<Slice>,
  { base, blocks, truncateFrom }: WriteBatch,
  header: SegmentHeader.SegmentHeader,
  start: number,
  end: number
): void => {
  if (truncateFrom !== undefined) truncate(slices, truncateFrom)
  // A base after the last entry comes from an installed snapshot.
  const leavesGap = base !== undefined && base.index > (slices.at(-1)?.lastIndex ?? 0)
  if (leavesGap) slices.length = 0
  if (blocks.length === 0) return
  const lastIndex = LogEntry.lastIndex(blocks.at(-1)!)
  const last = slices.at(-1)
  const fitsInLast =
    last?.segmentNumber === header.number &&
    end - last.start <= maxSliceBytes &&
    last.recordCount < maxSliceRecords
  if (fitsInLast) {
    last.lastIndex = lastIndex
    last.end = end
    last.recordCount++
  } else {
    const { firstIndex } = blocks[0]!
    slices.push({ segmentNumber: header.number, header, firstIndex, lastIndex, start, end, recordCount: 1 })
  }
}

/** Forgets the entries from index `from` on. */
const truncate = (slices: Array<Slice>, from: number): void => {
  slices.length = slices.findLastIndex(({ firstIndex }) => firstIndex < from) + 1
  const last = slices.at(-1)
  if (last !== undefined) last.lastIndex = Math.min(last.lastIndex, from - 1)
}

/** Forgets the entries of all segments up to and including the one with this number. */
export const dropUpTo = (slices: Array<Slice>, segmentNumber: number): void => {
  const count = slices.findLastIndex((slice) => slice.segmentNumber <= segmentNumber) + 1
  slices.splice(0, count)
}

/** The slice that contains the entry with this index. */
export const find = (slices: ReadonlyArray<Slice>, index: number): Slice | undefined =>
  slices.findLast(({ firstIndex, lastIndex }) => firstIndex <= index && index <= lastIndex)

/**
 * Estimates the size of the entries from index `from` on, for `StoredEntries.bytesFrom`. Returns `undefined`
 * if no slice has that entry. All entries of a slice are assumed to be equally large.
 */
export const bytesFrom = (slices: ReadonlyArray<Slice>, from: number): number | undefined => {
  if (find(slices, from) === undefined) return undefined
  let bytes = 0
  for (const { end, firstIndex, lastIndex, start } of slices) {
    if (lastIndex < from) continue
    const includedShare = Math.min(1, (lastIndex + 1 - from) / (lastIndex + 1 - firstIndex))
    bytes += (end - start) * includedShare
  }
  return Math.ceil(bytes)
}

export interface OpenSegment {
  readonly file: ReadableFile
  readonly location: string
  readonly header: SegmentHeader.SegmentHeader
}

const unreadableAt = ({ location }: OpenSegment, logicalOffset: number) =>
  damaged(location, SectorFormat.offsetOf(logicalOffset), "a record is incomplete or has changed")

/**
 * Reads the batches between two logical offsets, up to the first record that is damaged or reaches beyond
 * `end`. It also returns where it stopped, and as `nextRecordBytes` the length of the record there. If that
 * record has no readable header, this is the length of an empty record.
 */
const readBatches = Effect.fnUntraced(function* (segment: OpenSegment, start: number, end: number) {
  const bytes = yield* SectorFormat.readBetween(segment.file, start, end)
  const scan = SegmentReader.scan(bytes, segment.header, 0)
  const batches: Array<{ batch: WriteBatch; start: number; end: number }> = []
  for (const { at, header } of scan.records) {
    const batch = Record.readBatch(bytes, at, header)
    if (batch instanceof LogEntry.MalformedBlock) return yield* unreadableAt(segment, start + at)
    batches.push({ batch, start: start + at, end: start + at + Record.totalBytes(header.bodyBytes) })
  }
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const nextHeader = Record.readHeader(view, scan.end, Record.marksOf(segment.header))
  return {
    batches,
    end: start + scan.end,
    isSealed: scan.isSealed,
    nextRecordBytes: Record.totalBytes(nextHeader?.bodyBytes ?? 0)
  }
})

/**
 * Reads the valid entries of a slice. Fails unless all its records are intact, because any of them may
 * truncate earlier entries.
 */
export const read = Effect.fnUntraced(function* (segment: OpenSegment, { end, lastIndex, start }: Slice) {
  const found = yield* readBatches(segment, start, end)
  if (found.end !== end) return yield* unreadableAt(segment, found.end)
  const blocks: Array<LogEntry.EntryBlock> = []
  for (const { batch } of found.batches) {
    if (batch.truncateFrom !== undefined) truncateBlocks(blocks, batch.truncateFrom)
    blocks.push(...batch.blocks)
  }
  // A batch after this slice may have truncated its last entries.
  truncateBlocks(blocks, LogIndex.LogIndex.make(lastIndex + 1))
  return blocks
})

/** How much `scan` reads at a time, unless a record is larger. */
const scanStepBytes = 1024 * 1024

/**
 * Reads a whole retained segment, and returns the slices that replace its placeholder. Fails unless the
 * segment is intact up to its seal, the record that ends it, because a damaged record could hide a
 * truncation.
 */
export const scan = Effect.fnUntraced(function* (segment: OpenSegment, { firstIndex, lastIndex }: Slice) {
  const slices: Array<Slice> = []
  const capacityBytes = SectorFormat.capacityBytes(segment.header.fileBytes)
  let logicalOffset = SegmentHeader.headerBytes
  let stepBytes = scanStepBytes
  while (true) {
    const found = yield* readBatches(
      segment,
      logicalOffset,
      Math.min(capacityBytes, logicalOffset + stepBytes)
    )
    for (const { batch, end, start } of found.batches) add(slices, batch, segment.header, start, end)
    if (found.isSealed) break
    // If a step finds no record, the next one is either damaged, or too large and needs a larger step.
    const isDamaged = found.end === logicalOffset && found.nextRecordBytes <= stepBytes
    if (isDamaged) return yield* unreadableAt(segment, logicalOffset)
    logicalOffset = found.end
    stepBytes = Math.max(scanStepBytes, found.nextRecordBytes)
  }
  // A later segment may have truncated some of the entries. The placeholder knows the last valid one from the
  // file's name.
  truncate(slices, lastIndex + 1)
  if (find(slices, firstIndex) === undefined || find(slices, lastIndex) === undefined)
    return yield* damaged(segment.location, 0, "it does not have the entries that its name says")
  return slices
})
