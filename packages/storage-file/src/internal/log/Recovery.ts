/**
 * Reads a log when the store opens.
 *
 * Segments before the beginning of the log were removed. So it starts with the first segment after the last
 * gap in the numbers. The opening of that segment says which entries were before it. If the log should still
 * contain them, a segment was lost.
 *
 * The next segment is created in advance (`SegmentRotation`), so the last one can be empty or have only a
 * torn write. The log then ends with the previous segment.
 *
 * Nothing is changed here. `WriteAheadLog` does what is needed before the next write: it clears a torn write,
 * writes the last record again, and seals a segment.
 */
import { join } from "node:path"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import { applyBatch, emptyState, lastIndexOf, LogIndex } from "@effect-raft/core/unstable"
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import { type EntryId, Term } from "@effect-raft/core/LogEntry"
import * as LogEntry from "@effect-raft/core/LogEntry"
import * as Effect from "effect/Effect"
import { damaged } from "../fs/FileErrors.ts"
import type { ReadableDirectory } from "../fs/LogFileSystem.ts"
import * as Record from "./Record.ts"
import * as SectorFormat from "./SectorFormat.ts"
import type * as SegmentFiles from "./SegmentFiles.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as SegmentReader from "./SegmentReader.ts"
import type { Segment } from "./SegmentReader.ts"
import * as Slices from "./Slices.ts"
import type * as TornWrite from "./TornWrite.ts"

/** The contents of the log, and where it continues. */
export interface RecoveredLog {
  readonly state: RaftStorage.StoredState
  readonly notes: ReadonlyArray<string>
  readonly segment: SegmentHeader.SegmentHeader
  /** The largest index of any entry in that segment. */
  readonly maxIndex: LogIndex.LogIndex
  /** The segments before it, in order. */
  readonly closed: ReadonlyArray<SegmentFiles.ClosedSegment>
  readonly slices: Array<Slices.Slice>
  /** Numbers of segments that are no longer needed. */
  readonly unnecessary: ReadonlyArray<number>
  /** The position of the next record. */
  readonly position: number
  readonly nextSequence: number
  /**
   * The last write to the last segment, which may not be fsynced: one record, or the opening and the first
   * batch.
   */
  readonly lastWrite: Uint8Array | undefined
  /** The bytes of a torn write after this position. */
  readonly tornBytes: number
  /** The segment before the last one, if its seal is missing. */
  readonly unsealed: UnsealedSegment | undefined
  /** The next segment, if it was created in advance. */
  readonly ahead: AheadSegment | undefined
}

export interface UnsealedSegment {
  readonly segment: SegmentHeader.SegmentHeader
  /** Position and sequence number of its seal. */
  readonly position: number
  readonly sequence: number
}

/** A segment without complete records. */
export interface AheadSegment {
  readonly number: number
  readonly tornBytes: number
}

/** The state while a log is read. */
interface Replay {
  /**
   * The contents of the existing segments. While reading, `state.base` is the entry before the first one in
   * them, and can be after `base`. A later record must then move `base` forward, or a segment is missing.
   * Example: the first segment opens with base 80 and last index 120, because those with 81 to 120 were
   * removed after a record moved the base to 120.
   */
  readonly state: RaftStorage.StoredState
  /** The base of the log, as recorded in it. */
  base: EntryId
  readonly closed: Array<SegmentFiles.ClosedSegment>
  readonly slices: Array<Slices.Slice>
  unsealed: UnsealedSegment | undefined
}

/** Reads the log of `owner` from the segments with these numbers. There must be at least one. */
export const recover = (directory: ReadableDirectory, owner: StoreOwner, numbers: ReadonlyArray<number>) =>
  recoverFrom(directory, owner, numbers, Number.POSITIVE_INFINITY)

/** The header of a segment is one sector, and an opening is shorter than one. */
const newLogBytes = 2 * SectorFormat.sectorBytes

/** As `recover`, for a new log, which has only the opening of its first segment. */
export const recoverNew = (directory: ReadableDirectory, owner: StoreOwner, number: number) =>
  recoverFrom(directory, owner, [number], newLogBytes)

/** Reads at most `maxBytes` of each segment. */
const recoverFrom = Effect.fnUntraced(function* (
  directory: ReadableDirectory,
  owner: StoreOwner,
  numbers: ReadonlyArray<number>,
  maxBytes: number
) {
  const first = numbers.findLastIndex((number, at) => number - 1 !== numbers[at - 1])
  const gap = numbers[first]! - 1
  let current = yield* SegmentReader.read(directory, owner, numbers[first]!, maxBytes)
  const unnecessary = numbers.slice(0, first)
  const replay = begin(yield* openingOf(current))
  let ahead: AheadSegment | undefined
  for (const number of numbers.slice(first + 1)) {
    const next = yield* SegmentReader.read(directory, owner, number, maxBytes)
    if (number === numbers.at(-1) && mayBeAhead(current, next)) {
      ahead = yield* expectEmpty(next, current.scan.nextSequence + 1)
    } else {
      const opening = yield* openingOf(next)
      yield* absorbClosed(replay, current, next)
      yield* expectContinued(replay, next, opening)
      current = next
    }
  }
  const last = yield* absorbLast(replay, current)
  yield* expectNothingMissing(directory, replay, gap)
  const { closed, slices, unsealed } = replay
  const notes = ahead === undefined ? last.notes : [...last.notes, ...notesOf(directory, ahead)]
  return { ...last, notes, closed, slices, unnecessary, unsealed, ahead } satisfies RecoveredLog
})

const begin = ({ hardState, log }: Record.Opening): Replay => {
  const state = emptyState()
  state.hardState = hardState
  state.committed = log.committed
  state.base = baseOfExisting(log.lastIndex)
  return { state, base: log.base, closed: [], slices: [], unsealed: undefined }
}

/** The entry before the first one in the existing segments. Its term is unknown, and nothing reads it. */
const baseOfExisting = (index: LogIndex.LogIndex): EntryId => ({ index, term: Term.make(0) })

/** Fails if the first record of the segment is incomplete. */
const openingOf = (segment: Segment): Effect.Effect<Record.Opening, StorageError> => {
  const { records, scan } = segment
  return scan.opening === undefined
    ? Effect.fail(firstNotWhole(segment))
    : Effect.succeed(Record.readOpening(records, scan.opening.at, scan.opening.header))
}

/** The opening of a segment must match the state after the previous segments. */
const expectContinued = (
  { base, state }: Replay,
  { location }: Segment,
  { hardState, log }: Record.Opening
) => {
  const isSame =
    hardState.currentTerm === state.hardState.currentTerm &&
    hardState.votedFor === state.hardState.votedFor &&
    log.base.index === base.index &&
    log.lastIndex === lastIndexOf(state)
  return isSame
    ? Effect.void
    : Effect.fail(
        damaged(location, SegmentHeader.headerBytes, "it does not continue where the previous segment ends")
      )
}

const expectNothingMissing = (directory: ReadableDirectory, { base, state }: Replay, gap: number) => {
  if (state.base.index > base.index) {
    const location = join(directory.path, SegmentHeader.nameOf(gap))
    const entries = `entries from index ${base.index + 1} to ${state.base.index}`
    return Effect.fail(damaged(location, 0, `this segment is missing, and with it ${entries}`))
  }
  state.base = base
  return Effect.void
}

const firstNotWhole = ({ location }: Segment) =>
  damaged(location, SegmentHeader.headerBytes, "the first record of the segment is incomplete")

/**
 * A seal is written after the first record of the next segment is durable, so after a seal the next one
 * cannot be empty.
 */
const mayBeAhead = (current: Segment, next: Segment): boolean =>
  next.scan.opening === undefined && !current.scan.isSealed

/** Fails if the segment has more than a torn write. Its first record should have number `sequence`. */
const expectEmpty = Effect.fnUntraced(function* (segment: Segment, sequence: number) {
  const { header, scan } = segment
  const tail = SegmentReader.readTail(segment, sequence)
  if (tail._tag === "Damaged") return yield* firstNotWhole(segment)
  const start = SectorFormat.offsetOf(scan.end)
  const tornBytes = tail._tag === "Torn" ? SectorFormat.offsetOf(tail.endPosition) - start : 0
  SegmentReader.release(segment)
  return { number: header.number, tornBytes } satisfies AheadSegment
})

const notesOf = (directory: ReadableDirectory, { number, tornBytes }: AheadSegment): ReadonlyArray<string> =>
  tornBytes === 0
    ? []
    : [tornNote(join(directory.path, SegmentHeader.nameOf(number)), SegmentHeader.headerBytes, tornBytes)]

/**
 * A segment before the last one must have all records up to the first of the next segment. Only its seal may
 * be missing, because it is written after that record.
 */
const absorbClosed = Effect.fnUntraced(function* (replay: Replay, segment: Segment, next: Segment) {
  const due = next.scan.firstSequence
  const { end, nextSequence } = segment.scan
  if (nextSequence !== due && nextSequence !== due - 1)
    return yield* SegmentReader.damagedAt(segment, end, `record ${nextSequence} of ${due - 1} is incomplete`)
  const maxIndex = yield* absorbRecords(replay, segment, segment.records)
  replay.closed.push({ ...segment.header, maxIndex })
  replay.unsealed =
    nextSequence === due ? undefined : { segment: segment.header, position: end, sequence: nextSequence }
})

const absorbLast = Effect.fnUntraced(function* (replay: Replay, segment: Segment) {
  const { header, location, scan } = segment
  if (scan.isSealed) {
    const next = SegmentHeader.nameOf(header.number + 1)
    return yield* SegmentReader.damagedAt(segment, scan.end, `the log continues in ${next}, which is missing`)
  }
  const tail = SegmentReader.readTail(segment, scan.nextSequence)
  if (tail._tag === "Damaged") return yield* SegmentReader.damagedAt(segment, scan.end, detailOf(tail))
  const kept = SegmentReader.takeOut(segment)
  const maxIndex = yield* absorbRecords(replay, segment, kept)
  const offset = SectorFormat.offsetOf(scan.end)
  const tornBytes = tail._tag === "Torn" ? SectorFormat.offsetOf(tail.endPosition) - offset : 0
  const lastWrite = scan.records.length > 1 ? scan.records.at(-1) : (scan.opening ?? scan.records[0])
  return {
    state: replay.state,
    notes: tornBytes === 0 ? [] : [tornNote(location, offset, tornBytes)],
    segment: header,
    position: scan.end,
    nextSequence: scan.nextSequence,
    lastWrite: lastWrite && kept.subarray(lastWrite.at),
    maxIndex,
    tornBytes
  }
})

const detailOf = ({ laterAt }: Extract<TornWrite.Tail, { _tag: "Damaged" }>): string =>
  laterAt === undefined
    ? "the record here was complete and has changed since"
    : `the record here is incomplete, but a later one follows at byte ${SectorFormat.offsetOf(laterAt)}`

const tornNote = (location: string, at: number, bytes: number): string =>
  `${location}: removed ${bytes} bytes at byte ${at}, an incomplete write; no acknowledged write depended on this copy`

/** Adds the records of a segment, and returns the largest index of its entries. */
const absorbRecords = (
  replay: Replay,
  segment: Segment,
  records: Uint8Array
): Effect.Effect<LogIndex.LogIndex, StorageError> =>
  Effect.suspend(() => {
    let maxIndex = LogIndex.LogIndex.make(0)
    for (const { at, header } of segment.scan.records) {
      const batch = Record.readBatch(records, at, header)
      if (batch instanceof LogEntry.MalformedBlock)
        return Effect.fail(SegmentReader.damagedAt(segment, at, batch.message))
      const problem = absorb(replay, batch)
      if (problem !== undefined) return Effect.fail(SegmentReader.damagedAt(segment, at, problem))
      Slices.add(replay.slices, batch, segment.header, at, at + Record.totalBytes(header.bodyBytes))
      for (const block of batch.blocks)
        maxIndex = Math.max(maxIndex, LogEntry.lastIndex(block)) as LogIndex.LogIndex
    }
    return Effect.succeed(maxIndex)
  })

/** Adds a batch, or returns why it cannot follow. */
const absorb = (replay: Replay, batch: RaftStorage.WriteBatch): string | undefined => {
  const { state } = replay
  const log = { ...RaftStorage.extentOf(state), base: replay.base }
  const problem = RaftStorage.validateBatch(log, batch)
  if (problem !== undefined) return problem
  const { truncateFrom } = batch
  if (truncateFrom !== undefined && truncateFrom <= state.base.index) {
    state.blocks.length = 0
    state.base = baseOfExisting(LogIndex.plus(truncateFrom, -1))
  }
  applyBatch(state, batch)
  replay.base = RaftStorage.extentAfter(log, batch).base
  return undefined
}
