/**
 * Where the entries are in the segments, so that a leader can read old ones without reading whole files.
 *
 * A _slice_ is a run of records in one segment that is read at once. The slices of a log have consecutive
 * entries, up to its last one. Entries before a gap, which an installed snapshot leaves, are of no use to a
 * peer, and have no slice.
 *
 * A segment also contains entries that were truncated later, so its records alone don't say which entries are
 * right. The slices do, because they have seen every later batch.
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
  /** The number of its segment. */
  readonly number: number
  /** `undefined` if the slice stands for a whole retained segment of which only the name has been read. */
  readonly header: SegmentHeader.SegmentHeader | undefined
  readonly firstIndex: number
  /** Its records may have later entries, which were truncated. */
  lastIndex: number
  /** The position of its first record, and the position after its last one. */
  readonly start: number
  end: number
  records: number
}

/** A slice is checked and decoded on the event loop. These bounds keep that to a few milliseconds. */
const maxSliceBytes = 4 * 1024 * 1024
const maxSliceRecords = 2048

/** Adds a batch whose record is between the positions `start` and `end`. */
export const add = (
  slices: Array<Slice>,
  { base, blocks, truncateFrom }: WriteBatch,
  header: SegmentHeader.SegmentHeader,
  start: number,
  end: number
): void => {
  if (truncateFrom !== undefined) truncate(slices, truncateFrom)
  if (base !== undefined && base.index > (slices.at(-1)?.lastIndex ?? 0)) slices.length = 0
  if (blocks.length === 0) return
  const lastIndex = LogEntry.lastIndex(blocks.at(-1)!)
  const last = slices.at(-1)
  if (last?.number === header.number && end - last.start <= maxSliceBytes && last.records < maxSliceRecords) {
    last.lastIndex = lastIndex
    last.end = end
    last.records++
  } else {
    const { firstIndex } = blocks[0]!
    slices.push({ number: header.number, header, firstIndex, lastIndex, start, end, records: 1 })
  }
}

const truncate = (slices: Array<Slice>, from: number): void => {
  slices.length = slices.findLastIndex(({ firstIndex }) => firstIndex < from) + 1
  const last = slices.at(-1)
  if (last !== undefined) last.lastIndex = Math.min(last.lastIndex, from - 1)
}

/** Forgets the entries of the segments up to this number. */
export const dropUpTo = (slices: Array<Slice>, number: number): void =>
  void slices.splice(0, slices.findLastIndex((slice) => slice.number <= number) + 1)

export const find = (slices: ReadonlyArray<Slice>, index: number): Slice | undefined =>
  slices.findLast(({ firstIndex, lastIndex }) => firstIndex <= index && index <= lastIndex)

/** See `StoredEntries.bytesFrom`. The entries of one slice count as equally large. */
export const bytesFrom = (slices: ReadonlyArray<Slice>, from: number): number | undefined => {
  if (find(slices, from) === undefined) return undefined
  let bytes = 0
  for (const { end, firstIndex, lastIndex, start } of slices)
    if (lastIndex >= from)
      bytes += (end - start) * Math.min(1, (lastIndex + 1 - from) / (lastIndex + 1 - firstIndex))
  return Math.ceil(bytes)
}

export interface OpenSegment {
  readonly file: ReadableFile
  readonly location: string
  readonly header: SegmentHeader.SegmentHeader
}

const unreadableAt = ({ location }: OpenSegment, position: number) =>
  damaged(location, SectorFormat.offsetOf(position), "a record is incomplete or has changed")

/** The batches between two positions, up to the first record that is not whole. */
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
  const next = Record.readHeader(view, scan.end, Record.marksOf(segment.header))
  return {
    batches,
    end: start + scan.end,
    isSealed: scan.isSealed,
    nextBytes: Record.totalBytes(next?.bodyBytes ?? 0)
  }
})

/**
 * The entries of a slice. All its records must be whole, because any of them may truncate earlier entries.
 */
export const read = Effect.fnUntraced(function* (segment: OpenSegment, { end, lastIndex, start }: Slice) {
  const found = yield* readBatches(segment, start, end)
  if (found.end !== end) return yield* unreadableAt(segment, found.end)
  const blocks: Array<LogEntry.EntryBlock> = []
  for (const { batch } of found.batches) {
    if (batch.truncateFrom !== undefined) truncateBlocks(blocks, batch.truncateFrom)
    blocks.push(...batch.blocks)
  }
  truncateBlocks(blocks, LogIndex.LogIndex.make(lastIndex + 1))
  return blocks
})

const scanStepBytes = 1024 * 1024

/** Finds the slices of a retained segment. For the same reason, it must be whole up to its seal. */
export const scan = Effect.fnUntraced(function* (segment: OpenSegment, { firstIndex, lastIndex }: Slice) {
  const slices: Array<Slice> = []
  const capacityBytes = SectorFormat.capacityBytes(segment.header.fileBytes)
  let [position, stepBytes] = [SegmentHeader.headerBytes, scanStepBytes]
  while (true) {
    const found = yield* readBatches(segment, position, Math.min(capacityBytes, position + stepBytes))
    for (const { batch, end, start } of found.batches) add(slices, batch, segment.header, start, end)
    if (found.isSealed) break
    if (found.end === position && found.nextBytes <= stepBytes) return yield* unreadableAt(segment, position)
    position = found.end
    stepBytes = Math.max(scanStepBytes, found.nextBytes)
  }
  truncate(slices, lastIndex + 1)
  if (find(slices, firstIndex) === undefined || find(slices, lastIndex) === undefined)
    return yield* damaged(segment.location, 0, "it does not have the entries that its name says")
  return slices
})
