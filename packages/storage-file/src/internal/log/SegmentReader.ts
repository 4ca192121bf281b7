/**
 * Reads a segment: its header, and its records up to the first incomplete one. Changes nothing.
 */
import { join } from "node:path"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import { damaged } from "../fs/FileErrors.ts"
import { type ReadableDirectory, type ReadableFile, useFile } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as Record from "./Record.ts"
import * as SectorFormat from "./SectorFormat.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as TornWrite from "./TornWrite.ts"

export interface Segment extends SectorFormat.Sectors {
  readonly location: string
  readonly header: SegmentHeader.SegmentHeader
  readonly scan: SegmentScan
}

/** A complete record and its position. */
export interface FoundRecord {
  readonly at: number
  readonly header: Record.RecordHeader
}

export interface SegmentScan {
  /** The sequence number of the first record; 0 in an empty segment. */
  readonly firstSequence: number
  /** The first record; `undefined` in an empty segment. */
  readonly opening: FoundRecord | undefined
  /** In order, with consecutive sequence numbers, without opening and seal. */
  readonly records: ReadonlyArray<FoundRecord>
  /** The segment ends with a seal, so the log continues in the next one. */
  readonly isSealed: boolean
  /** The position of the next record. */
  readonly end: number
  /** The sequence number of the next record. */
  readonly nextSequence: number
}

/** Damage at a position of a segment. */
export const damagedAt = ({ location }: Segment, position: number, detail: string) =>
  damaged(location, SectorFormat.offsetOf(position), detail)

/** Reads the segment with this number. Fails if its header is damaged, or if it belongs to another node. */
export const read = (directory: ReadableDirectory, owner: StoreOwner, number: number, maxBytes: number) => {
  const name = SegmentHeader.nameOf(number)
  const location = join(directory.path, name)
  return useFile(directory, name, (file) =>
    Effect.flatMap(readOwnHeader(directory, file, owner, number, location), (header) =>
      readRecords(file, location, header, maxBytes)
    )
  )
}

/** Fails unless the file is the segment of `owner` with this number. */
export const readOwnHeader = Effect.fnUntraced(function* (
  directory: ReadableDirectory,
  file: ReadableFile,
  owner: StoreOwner,
  number: number,
  location: string
) {
  const header = yield* readHeader(file, location)
  yield* StoreDirectory.expect(directory, owner, header.owner)
  if (header.number !== number)
    return yield* damaged(location, 0, `this is segment ${header.number}, renamed`)
  return header
})

export const readHeader = Effect.fnUntraced(function* (file: ReadableFile, location: string) {
  const start = yield* file.read(0, SegmentHeader.headerBytes)
  const header = SegmentHeader.decode(start, location, yield* file.sizeBytes)
  return "_tag" in header ? yield* new RaftStorage.StorageError({ reason: header }) : header
})

/** Reads at most `maxBytes` bytes of the file. */
export const readRecords = Effect.fnUntraced(function* (
  file: ReadableFile,
  location: string,
  header: SegmentHeader.SegmentHeader,
  maxBytes: number
) {
  const bytes = Math.min(header.fileBytes, maxBytes)
  const sectors = yield* SectorFormat.read(file, { bytes, stamp: Record.marksOf(header).stamp })
  return { ...sectors, location, header, scan: scan(sectors.records, header) } satisfies Segment
})

/** Finds the complete records, beginning with the one at `start`. */
export const scan = (
  records: Uint8Array,
  segment: SegmentHeader.SegmentHeader,
  start = SegmentHeader.headerBytes
): SegmentScan => {
  const view = new DataView(records.buffer, records.byteOffset, records.byteLength)
  const segmentMarks = Record.marksOf(segment)
  const found: Array<FoundRecord> = []
  let opening: FoundRecord | undefined
  let at = start
  const firstSequence = Record.readHeader(view, at, segmentMarks)?.sequence ?? 0
  let nextSequence = firstSequence
  while (true) {
    const header = Record.readHeader(view, at, segmentMarks)
    if (
      header === undefined ||
      header.sequence !== nextSequence ||
      !Record.isBodyWhole(view, at, header, segmentMarks)
    ) {
      return { firstSequence, opening, records: found, isSealed: false, end: at, nextSequence }
    }
    const isSealed = Record.isSeal(header)
    if (Record.isOpening(header)) opening ??= { at, header }
    else if (!isSealed) found.push({ at, header })
    at += Record.totalBytes(header.bodyBytes)
    nextSequence++
    if (isSealed) return { firstSequence, opening, records: found, isSealed, end: at, nextSequence }
  }
}

/** Classifies the bytes after the last complete record. The next record has this sequence number. */
export const readTail = (segment: Segment, sequence: number): TornWrite.Tail =>
  TornWrite.judge(segment, segment.scan.end, { sequence, segmentMarks: Record.marksOf(segment.header) })

/**
 * The records of the last segment. Entries are views and keep the whole buffer in memory, so the records are
 * copied if most of it is unused.
 */
export const takeOut = (segment: Segment): Uint8Array => {
  const { records, scan } = segment
  const taken = records.subarray(0, scan.end)
  if (scan.end > records.byteLength / 2) return taken
  const copy = new Uint8Array(taken)
  release(segment)
  return copy
}

/**
 * Frees the memory of a segment at once. The garbage collector would free it only in a major collection,
 * which would then run while the node starts.
 */
export const release = ({ records: { buffer } }: Segment): void => {
  if (buffer instanceof ArrayBuffer) buffer.transfer(0)
}
