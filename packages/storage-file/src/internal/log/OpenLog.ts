/**
 * The state of an open log, and how a record is written to its current segment.
 *
 * Only the writing fiber changes it, and the background fibers that it starts (`SegmentRotation`,
 * `RetainedSegments`).
 */
import { join } from "node:path"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { HardState, LogExtent, StorageError, WriteBatch } from "@effect-raft/core/RaftStorage"
import type { LogIndex } from "@effect-raft/core/LogEntry"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import type { LogDirectory, LogFile } from "../fs/LogFileSystem.ts"
import * as Record from "./Record.ts"
import type { RecoveredLog } from "./Recovery.ts"
import * as SectorFormat from "./SectorFormat.ts"
import type * as SegmentFiles from "./SegmentFiles.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as Slices from "./Slices.ts"

export interface OpenLog extends SegmentFiles.SegmentOptions {
  readonly directory: LogDirectory
  readonly encoder: Record.RecordEncoder
  readonly openingEncoder: Record.RecordEncoder
  readonly layOut: SectorFormat.Layout
  /** The Scope of the background fibers. It closes with the log. */
  readonly scope: Scope.Scope
  file: LogFile
  segment: SegmentHeader.SegmentHeader
  segmentMarks: Record.SegmentMarks
  /** Where the next record begins: a position, not an offset in the file (`SectorFormat`). */
  position: number
  nextSequence: number
  hardState: HardState
  extent: LogExtent
  /** The largest index in the current segment. */
  maxIndex: LogIndex
  /** The previous segment, until it is sealed. */
  previous: PreviousSegment | undefined
  closed: ReadonlyArray<SegmentFiles.ClosedSegment>
  /** Creates the next segment in advance. */
  next: Fiber.Fiber<SegmentFiles.NewSegment, StorageError> | undefined
  /** The numbers of retired segments. Their files can be reused. */
  retired: ReadonlyArray<number>
  readonly slices: Array<Slices.Slice>
  /** The segments before `closed` that are kept for peers, in order. */
  readonly retained: Array<SegmentHeader.RetainedSegment>
  /** Open while there are any, so that a log without them needs no timer. */
  readonly hasRetained: Latch.Latch
  retention: () => RaftStorage.Retention
  /** Held to read or rename a segment, so that no file is reused while it is being read. */
  readonly names: Semaphore.Semaphore
  isRemoving: boolean
  /** Why nothing more is written. */
  endReason: StorageError | undefined
}

/** The segment before the current one, without a seal. */
export interface PreviousSegment {
  readonly file: LogFile
  readonly segment: SegmentHeader.SegmentHeader
  /** Position and sequence number of its seal. */
  readonly position: number
  readonly sequence: number
  readonly maxIndex: LogIndex
  sealing: Fiber.Fiber<void, StorageError> | undefined
}

export interface OpenLogOptions extends SegmentFiles.SegmentOptions {
  readonly scope: Scope.Scope
  readonly retired: ReadonlyArray<number>
}

/** Opens the last segment of a recovered log for writing. */
export const make = (
  directory: LogDirectory,
  { owner, retired, scope, segmentBytes }: OpenLogOptions,
  { closed, maxIndex, nextSequence, position, segment, slices, state }: RecoveredLog
) =>
  Effect.map(directory.open(SegmentHeader.nameOf(segment.number)), (file): OpenLog => ({
    owner,
    segmentBytes,
    directory,
    encoder: Record.makeEncoder(),
    openingEncoder: Record.makeEncoder(),
    layOut: SectorFormat.makeLayout(),
    scope,
    file,
    segment,
    segmentMarks: Record.marksOf(segment),
    position,
    nextSequence,
    hardState: state.hardState,
    extent: RaftStorage.extentOf(state),
    maxIndex,
    previous: undefined,
    closed,
    next: undefined,
    retired,
    slices,
    retained: [],
    hasRetained: Latch.makeUnsafe(false),
    retention: () => ({ bytes: 0, maxBytes: undefined }),
    names: Semaphore.makeUnsafe(1),
    isRemoving: false,
    endReason: undefined
  }))

/** Whether the segment has space for the record, and then for the seal. */
export const hasCapacity = ({ position, segment }: OpenLog, recordBytes: number): boolean =>
  position + recordBytes + Record.emptyRecordBytes <= SectorFormat.capacityBytes(segment.fileBytes)

/**
 * Writes and fsyncs the record of a batch. The first write to a segment starts with the opening, except in
 * the first segment, which is created with it. The opening is shorter than a sector, so a torn write contains
 * all of it or nothing.
 */
export const append = (log: OpenLog, batch: WriteBatch): Effect.Effect<void, StorageError> =>
  Effect.suspend(() => {
    const { segmentMarks, nextSequence } = log
    if (log.position > SegmentHeader.headerBytes)
      return appendRecords(log, batch, [log.encoder.batch(batch, { segmentMarks, sequence: nextSequence })])
    const opening = { hardState: log.hardState, log: log.extent }
    return appendRecords(log, batch, [
      log.openingEncoder.opening(opening, { segmentMarks, sequence: nextSequence }),
      log.encoder.batch(batch, { segmentMarks, sequence: nextSequence + 1 })
    ])
  })

const appendRecords = (log: OpenLog, batch: WriteBatch, records: ReadonlyArray<Record.EncodedRecord>) =>
  Effect.andThen(
    writeAt(
      log,
      records.flatMap(({ parts }) => parts),
      log.position
    ),
    Effect.map(log.file.sync, () => {
      const start = log.position
      for (const { totalBytes } of records) log.position += totalBytes
      Slices.add(log.slices, batch, log.segment, start, log.position)
      log.nextSequence += records.length
    })
  )

/** Writes at a position of the current segment. */
export const writeAt = (log: OpenLog, record: ReadonlyArray<Uint8Array>, position: number) =>
  Effect.suspend(() => SectorFormat.write(log.file, log.layOut(record, position, log.segmentMarks.stamp)))

export const writeFailed = (log: OpenLog, detail: string): StorageError =>
  new RaftStorage.StorageError({
    reason: new RaftStorage.IoFailed({
      operation: "write",
      location: join(log.directory.path, SegmentHeader.nameOf(log.segment.number)),
      detail
    })
  })
