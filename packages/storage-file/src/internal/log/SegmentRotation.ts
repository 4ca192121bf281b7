/**
 * Continues the log in the next segment.
 *
 * 1. The next segment is created in advance, in the background (`SegmentFiles.make`). It is empty.
 * 2. The first batch that does not fit into the current segment is written there, together with the opening,
 *    with one fsync.
 * 3. Then a background fiber seals the previous segment, with an fsync of its own. While the disk is fast, this
 *    ends before the write of step 2 is reported. The seal shows that the next segment must exist. If the
 *    machine stops before the seal is durable, it is written when the log is opened.
 *
 * If a snapshot covers the whole log, the log also continues in the next segment, so that a start does not
 * have to read the current one (docs/decisions/log-on-disk.md).
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { StorageError, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/LogEntry"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { LogDirectory, LogFile } from "../fs/LogFileSystem.ts"
import type { PreviousSegment, OpenLog } from "./OpenLog.ts"
import * as Record from "./Record.ts"
import type { UnsealedSegment } from "./Recovery.ts"
import * as RetainedSegments from "./RetainedSegments.ts"
import * as SectorFormat from "./SectorFormat.ts"
import * as SegmentFiles from "./SegmentFiles.ts"
import * as SegmentHeader from "./SegmentHeader.ts"

/**
 * How full a segment is when the next one is created. Early, because this takes long on a busy machine. Not
 * at once, because a log that hardly grows needs no second segment.
 */
const nextFrom = 1 / 4

/**
 * Creates the next segment in the background when the current one is full enough. An error is logged. The
 * write that needs the segment tries again, except after a failed fsync (`joinNext`).
 */
export const prepare = (log: OpenLog): Effect.Effect<void> =>
  log.next === undefined && log.position > log.segment.fileBytes * nextFrom
    ? Effect.asVoid(makeNext(log, SegmentHeader.headerBytes))
    : Effect.void

/** A segment of an unusual size does not reuse a file. */
const makeNext = (log: OpenLog, neededEnd: number) =>
  Effect.suspend(() => {
    const { directory, owner, segmentBytes } = log
    const number = log.segment.number + 1
    const retired = SegmentFiles.isOfUsualSize(segmentBytes, neededEnd) ? log.retired[0] : undefined
    if (retired !== undefined) log.retired = log.retired.slice(1)
    return SegmentFiles.make(directory, { owner, segmentBytes, number, neededEnd, retired }).pipe(
      Effect.tapError((error) => Effect.logWarning("The next log segment could not be created", error)),
      Effect.annotateLogs({ fiber: "next segment" }),
      Effect.forkIn(log.scope, { startImmediately: true }),
      Effect.tap((fiber) => Effect.sync(() => void (log.next = fiber)))
    )
  })

/**
 * Whether a batch goes to the next segment although it fits into this one: if it empties the log and the next
 * segment is ready.
 */
export const shouldRotateEarly = ({ extent, next }: OpenLog, batch: WriteBatch): boolean => {
  if (batch.base === undefined || next?.pollUnsafe()?._tag !== "Success") return false
  const { base, lastIndex } = RaftStorage.extentAfter(extent, batch)
  return lastIndex === base.index
}

/** Switches to the next segment, with space for a record of this size. */
export const rotate = Effect.fnUntraced(function* (log: OpenLog, recordBytes: number) {
  if (log.previous?.sealing !== undefined) yield* Fiber.join(log.previous.sealing)
  const opening = { hardState: log.hardState, log: log.extent }
  const firstBytes = Record.openingBytes(opening) + recordBytes
  const neededEnd = SegmentHeader.headerBytes + firstBytes + Record.emptyRecordBytes
  const next = yield* nextSegment(log, neededEnd)
  const { file, maxIndex, nextSequence, position, segment } = log
  log.previous = { file, segment, position, sequence: nextSequence, maxIndex, sealing: undefined }
  log.next = undefined
  log.maxIndex = LogIndex.make(0)
  log.file = next.file
  log.segment = next.header
  log.segmentMarks = Record.marksOf(next.header)
  log.position = next.position
  // This number is for the seal.
  log.nextSequence++
})

/**
 * The next segment. It is created again if it is too small. After an interruption it is closed with the log.
 */
const nextSegment = Effect.fnUntraced(function* (log: OpenLog, neededEnd: number) {
  const next = yield* log.next === undefined
    ? makeNextNow(log, neededEnd)
    : joinNext(log, log.next, neededEnd)
  if (SectorFormat.capacityBytes(next.header.fileBytes) >= neededEnd) return next
  const larger = yield* makeNext(log, neededEnd)
  yield* next.file.close
  return yield* Fiber.join(larger)
})

const makeNextNow = (log: OpenLog, neededEnd: number) => Effect.flatMap(makeNext(log, neededEnd), Fiber.join)

/**
 * If the segment could not be created, for example because the disk was full, this tries again with a new
 * file. A failed fsync stays an error, because its result is unknown. The result of a failed rename is
 * unknown too, but this can be repeated: the new segment replaces the one that may already have the name.
 */
const joinNext = (log: OpenLog, next: NonNullable<OpenLog["next"]>, neededEnd: number) =>
  Effect.catchIf(Fiber.join(next), wasRefused, () =>
    Effect.andThen(SegmentFiles.clear(log.directory, log.segment.number + 1), makeNextNow(log, neededEnd))
  )

const wasRefused = ({ reason }: StorageError): boolean =>
  reason._tag === "IoFailed" && ["open", "write", "rename"].includes(reason.operation)

/** Seals the previous segment in the background, after the first record of the next one is durable. */
export const sealPrevious = (log: OpenLog): Effect.Effect<void> =>
  Effect.suspend(() => {
    const { previous } = log
    if (previous === undefined || previous.sealing !== undefined) return Effect.void
    return writeSeal(previous.file, previous).pipe(
      Effect.andThen(Effect.suspend(() => closePrevious(log, previous))),
      Effect.tapError((error) => Effect.sync(() => void (log.endReason ??= error))),
      Effect.ensuring(previous.file.close),
      Effect.annotateLogs({ fiber: "seal" }),
      Effect.forkIn(log.scope, { startImmediately: true }),
      Effect.map((fiber) => void (previous.sealing = fiber))
    )
  })

/** The segment is sealed. It leaves the log when a snapshot covers it. */
const closePrevious = (log: OpenLog, { maxIndex, segment }: PreviousSegment): Effect.Effect<void> => {
  log.previous = undefined
  log.closed = [...log.closed, { ...segment, maxIndex }]
  return removeCovered(log)
}

/** Seals a segment that an earlier process has not sealed. */
export const sealUnsealed = (directory: LogDirectory, left: UnsealedSegment) =>
  Effect.acquireUseRelease(
    directory.open(SegmentHeader.nameOf(left.segment.number)),
    (file) => writeSeal(file, left),
    (file) => file.close
  )

const writeSeal = (
  file: LogFile,
  { position, segment, sequence }: Pick<PreviousSegment, "position" | "segment" | "sequence">
): Effect.Effect<void, StorageError> =>
  Effect.suspend(() => {
    const segmentMarks = Record.marksOf(segment)
    const record = Record.makeEncoder().seal({ sequence, segmentMarks })
    const portions = SectorFormat.makeLayout()(record.parts, position, segmentMarks.stamp)
    return Effect.andThen(SectorFormat.write(file, portions), file.sync)
  })

/** Closes the files of the next and the previous segment. */
export const close = Effect.fnUntraced(function* ({ next, previous }: OpenLog) {
  if (next !== undefined) {
    yield* Fiber.interrupt(next)
    const exit = yield* Fiber.await(next)
    if (exit._tag === "Success") yield* exit.value.file.close
  }
  if (previous === undefined) return
  if (previous.sealing === undefined) yield* previous.file.close
  else yield* Fiber.interrupt(previous.sealing)
})

/**
 * Takes the segments before the base out of the log in the background, the oldest first. If this fails, it is
 * repeated after the next snapshot and when the log is opened.
 */
export const removeCovered = (log: OpenLog): Effect.Effect<void> => {
  const removeAll = Effect.gen(function* () {
    for (let covered = coveredOf(log); covered.length > 0; covered = coveredOf(log))
      yield* RetainedSegments.add(log, covered)
  })
  return Effect.suspend(() => {
    if (log.isRemoving) return Effect.void
    log.isRemoving = true
    return removeAll.pipe(
      Effect.catch((error) =>
        Effect.logWarning("A segment that is no longer needed could not be removed", error)
      ),
      Effect.ensuring(Effect.sync(() => void (log.isRemoving = false))),
      Effect.annotateLogs({ fiber: "compaction" }),
      Effect.forkIn(log.scope, { startImmediately: true }),
      Effect.asVoid
    )
  })
}

const coveredOf = ({ closed, extent }: OpenLog): ReadonlyArray<SegmentFiles.ClosedSegment> => {
  const needed = closed.findIndex(({ maxIndex }) => maxIndex > extent.base.index)
  return needed === -1 ? closed : closed.slice(0, needed)
}
