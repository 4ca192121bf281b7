/**
 * The write-ahead log: batches in order, in segments of limited size.
 *
 * A batch is one record and one fsync. After a full segment, the log continues in the next one
 * (`SegmentRotation`). The first record of a segment is its _opening_: the state of the log at that point, so
 * that earlier segments can be removed after a snapshot. The last one is its _seal_: it says that the log
 * continues in the next segment.
 *
 * After a failed or interrupted write, the log refuses all writes with the same error, because it is not
 * known what the disk has.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import { emptyState } from "@effect-raft/core/unstable"
import type { StorageError, StoreOwner, WriteBatch } from "@effect-raft/core/RaftStorage"
import type { EntryId, LogIndex, SnapshotMeta } from "@effect-raft/core/LogEntry"
import * as LogEntry from "@effect-raft/core/LogEntry"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { damaged } from "../fs/FileErrors.ts"
import type { LogDirectory, ReadableDirectory } from "../fs/LogFileSystem.ts"
import * as OpenLog from "./OpenLog.ts"
import * as Record from "./Record.ts"
import * as Recovery from "./Recovery.ts"
import * as RetainedSegments from "./RetainedSegments.ts"
import * as SectorFormat from "./SectorFormat.ts"
import * as SegmentFiles from "./SegmentFiles.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as SegmentRotation from "./SegmentRotation.ts"

export interface WriteAheadLogOptions extends SegmentFiles.SegmentOptions {
  /** The log must not begin later than the end of this snapshot. */
  readonly newestSnapshot: () => SnapshotMeta | undefined
}

export interface WriteAheadLog {
  readonly recovered: Pick<
    RaftStorage.RecoveredState,
    "hardState" | "base" | "blocks" | "committed" | "notes"
  >
  readonly entries: RaftStorage.StoredEntries
  /** Deletes retained segments if the volume is running low. */
  readonly makeRoom: Effect.Effect<void>
  readonly write: (batch: WriteBatch) => Effect.Effect<void, StorageError>
}

interface Log extends OpenLog.OpenLog {
  readonly newestSnapshot: () => SnapshotMeta | undefined
  isWriting: boolean
  hasWritten: boolean
}

/** Opens the log in a locked directory, until the Scope closes. */
export const open = Effect.fnUntraced(function* (directory: LogDirectory, options: WriteAheadLogOptions) {
  const found = SegmentHeader.numbersOf(yield* directory.list)
  const recovered = yield* found.length === 0
    ? Effect.andThen(create(directory, options), Recovery.recoverNew(directory, options.owner, 1))
    : Recovery.recover(directory, options.owner, found)
  yield* expectCovered(directory, recovered.state.base, options.newestSnapshot())
  // Only now, because a store that is refused must not be changed.
  if (recovered.ahead !== undefined) yield* removeAhead(directory, recovered.ahead)
  const retired =
    found.length > 0 ? yield* SegmentFiles.removeLeftovers(directory, RetainedSegments.maxRetired) : []
  const scope = yield* Effect.scope
  const log = yield* Effect.acquireRelease(
    Effect.map(OpenLog.make(directory, { ...options, retired, scope }, recovered), (opened): Log =>
      Object.assign(opened, { newestSnapshot: options.newestSnapshot, isWriting: false, hasWritten: false })
    ),
    close
  )
  yield* RetainedSegments.open(log)
  yield* makeDurable(log, recovered)
  yield* SegmentFiles.removeAll(directory, recovered.unnecessary)
  yield* SegmentRotation.removeCovered(log)
  const { base, blocks, committed, hardState } = recovered.state
  return {
    recovered: { hardState, base, blocks, committed, notes: recovered.notes },
    entries: RetainedSegments.toEntries(log),
    makeRoom: RetainedSegments.makeRoom(log),
    write: (batch) => write(log, batch)
  } satisfies WriteAheadLog
})

/** Reads what a node would find in the existing log of this directory now. Changes nothing. */
export const openReadOnly = Effect.fnUntraced(function* (
  directory: ReadableDirectory,
  owner: StoreOwner,
  snapshot: SnapshotMeta | undefined
) {
  const found = SegmentHeader.numbersOf(yield* directory.list)
  const { state } = yield* Recovery.recover(directory, owner, found)
  yield* expectCovered(directory, state.base, snapshot)
  return state
})

/** Creates the first segment of a new log. */
const create = Effect.fnUntraced(function* (directory: LogDirectory, options: WriteAheadLogOptions) {
  yield* SegmentFiles.removeLeftovers(directory, 0)
  const state = emptyState()
  const opening = { hardState: state.hardState, log: RaftStorage.extentOf(state) }
  const neededEnd = SegmentHeader.headerBytes
  const { file } = yield* SegmentFiles.make(directory, { ...options, number: 1, neededEnd, opening })
  yield* file.close
})

/**
 * Its file may contain a torn write. It is not kept for reuse, because another segment will have its number.
 */
const removeAhead = (directory: LogDirectory, { number }: Recovery.AheadSegment) =>
  directory.remove(SegmentHeader.nameOf(number))

const expectCovered = (directory: ReadableDirectory, base: EntryId, snapshot: SnapshotMeta | undefined) => {
  const detail = RaftStorage.validateBase({ base, blocks: [] }, snapshot)
  return detail === undefined ? Effect.void : Effect.fail(damaged(directory.path, 0, detail))
}

/**
 * Makes the recovered log durable. The last write may be only in the page cache, if the earlier process
 * exited before its fsync, or if the fsync failed. So it is written again, because the kernel may treat the
 * page as written. A torn write is cleared.
 */
const makeDurable = Effect.fnUntraced(function* (
  log: Log,
  { lastWrite, position, tornBytes, unsealed }: Recovery.RecoveredLog
) {
  const offset = SectorFormat.offsetOf(position)
  if (tornBytes > 0) yield* log.file.write([new Uint8Array(tornBytes)], offset)
  if (lastWrite !== undefined) yield* OpenLog.writeAt(log, [lastWrite], position - lastWrite.byteLength)
  yield* log.file.sync
  yield* log.directory.sync
  if (unsealed !== undefined) yield* SegmentRotation.sealUnsealed(log.directory, unsealed)
})

const write = (log: Log, batch: WriteBatch): Effect.Effect<void, StorageError> =>
  Effect.suspend(() => {
    if (log.endReason !== undefined) return Effect.fail(log.endReason)
    const problem = checkBatch(log, batch)
    if (problem !== undefined) return Effect.die(new Error(`Batch refused: ${problem}`))
    log.isWriting = true
    return Effect.onExit(rollAndAppend(log, batch), (exit) => finishWrite(log, batch, exit))
  })

const checkBatch = (log: Log, batch: WriteBatch): string | undefined =>
  log.isWriting
    ? "another batch is still being written"
    : (RaftStorage.validateBatch(log.extent, batch) ?? RaftStorage.validateBase(batch, log.newestSnapshot()))

const rollAndAppend = (log: Log, batch: WriteBatch) =>
  Effect.suspend(() => {
    const recordBytes = Record.sizeOf(batch)
    const append = OpenLog.append(log, batch)
    return OpenLog.hasCapacity(log, recordBytes) && !SegmentRotation.shouldRotateEarly(log, batch)
      ? append
      : Effect.andThen(SegmentRotation.rotate(log, recordBytes), append)
  })

const finishWrite = (
  log: Log,
  batch: WriteBatch,
  exit: Exit.Exit<void, StorageError>
): Effect.Effect<void> => {
  log.isWriting = false
  if (Exit.isSuccess(exit)) return advance(log, batch)
  const failure = exit.cause.reasons.find((reason) => reason._tag === "Fail")
  log.endReason ??=
    failure?.error ?? OpenLog.writeFailed(log, "an earlier write was interrupted, and its result is unknown")
  return Effect.void
}

const advance = (log: Log, batch: WriteBatch): Effect.Effect<void> => {
  log.hardState = batch.hardState ?? log.hardState
  log.extent = RaftStorage.extentAfter(log.extent, batch)
  for (const block of batch.blocks)
    log.maxIndex = Math.max(log.maxIndex, LogEntry.lastIndex(block)) as LogIndex
  log.hasWritten = true
  if (log.previous !== undefined && log.previous.sealing === undefined)
    return SegmentRotation.sealPrevious(log)
  return batch.base !== undefined ? SegmentRotation.removeCovered(log) : SegmentRotation.prepare(log)
}

/**
 * Writes an empty record. It proves that the last batch was fsynced, so that later damage to it is not taken
 * for a torn write.
 */
const close = Effect.fnUntraced(function* (log: Log) {
  const isOrderly = log.endReason === undefined && !log.isWriting && log.hasWritten
  log.endReason ??= OpenLog.writeFailed(log, "the store is closed")
  if (isOrderly && OpenLog.hasCapacity(log, Record.emptyRecordBytes)) {
    yield* Effect.catch(OpenLog.append(log, { blocks: [] }), (error) =>
      Effect.logWarning("The log was closed without its last record", error)
    )
  }
  yield* SegmentRotation.close(log)
  yield* log.file.close
})
