/**
 * Opens a node's store, which is a directory with a write-ahead log, snapshots and an identity file. The
 * identity file holds the ids of the store and of its cluster.
 *
 * All files are accessed through a `LogFileSystem`. `FileStorage` passes the real one, and `SimulatedFiles`
 * one in memory. Opening fails with a `StorageError` if the directory is locked or damaged, belongs to
 * another node, or is not a store.
 */
import {
  type LogStore,
  RaftStorage,
  type RecoveredState,
  StorageError,
  type StoreOwner
} from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { LogFileSystem, type ReadableDirectory } from "./fs/LogFileSystem.ts"
import * as StoreDirectory from "./fs/StoreDirectory.ts"
import * as CleanStop from "./log/CleanStop.ts"
import * as WriteAheadLog from "./log/WriteAheadLog.ts"
import * as Snapshots from "./snapshots/Snapshots.ts"

/** `FileStorage.Options` with sizes as numbers, and with some settings that are not public. */
export interface Options {
  readonly directory: string | ((owner: StoreOwner) => string)
  readonly segmentBytes?: number | undefined
  /** A snapshot is written in chunks of this size, each with its own checksum. */
  readonly snapshotChunkBytes?: number | undefined
  /**
   * Whether the directory exists on the real file system. Only then is its path offered to a database, which
   * opens its files itself and not through `LogFileSystem`.
   */
  readonly hasRealFiles?: boolean
  /** Whether a log that has lost its end since a clean stop may be opened, for a forced recovery. */
  readonly acceptsLostEnd?: boolean
}

export const defaultSegmentBytes = 16 * 1024 * 1024
export const defaultSnapshotChunkBytes = 64 * 1024

/** The store of a node in `directory`. Opening it may fail with any reason of `StorageError`. */
export const layer = (options: Options): Layer.Layer<RaftStorage, never, LogFileSystem> =>
  Layer.effect(
    RaftStorage,
    Effect.map(LogFileSystem, (files) => make(files, options))
  )

/** The service that {@link layer} provides, for callers that have the file system as a value. */
export const make = (files: LogFileSystem["Service"], options: Options): RaftStorage["Service"] =>
  RaftStorage.of({ open: (owner) => open(files, options, owner) })

const open = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  options: Options,
  owner: StoreOwner
) {
  const path = typeof options.directory === "string" ? options.directory : options.directory(owner)
  const directory = yield* files.openDirectory(path)

  // Check for unknown files before taking the lock, so that not even a lock file is left in a directory that
  // belongs to something else.
  yield* failIfProblem(StoreDirectory.unknownFilesIn(directory.path, yield* directory.list))
  yield* directory.lock
  yield* expectUsable(directory)

  // Opening the log changes it, for example by clearing a torn write. So the snapshot and the identity are
  // read first, and the log stays as it was if one of them is damaged.
  const { segmentBytes = defaultSegmentBytes, snapshotChunkBytes = defaultSnapshotChunkBytes } = options
  // The snapshots and the log refer to each other. `makeRoom` runs only while a snapshot is written, and by
  // then `log` exists.
  const makeRoom: Effect.Effect<void> = Effect.suspend(() => log.makeRoom)
  const snapshots = yield* Snapshots.open(directory, { owner, chunkBytes: snapshotChunkBytes, makeRoom })
  const { closedSequence, identity } = CleanStop.split(yield* StoreDirectory.read(directory))
  const log = yield* WriteAheadLog.open(directory, {
    owner,
    segmentBytes,
    newestSnapshot: snapshots.newest,
    closedSequence: options.acceptsLostEnd === true ? 0 : closedSequence
  })

  // Opening the log has fsynced the directory, so the newest snapshot is durable, and older ones can go.
  yield* snapshots.tidy
  // Record the owner last, because a store that is refused must not be changed.
  yield* directory.sign(StoreDirectory.describe(owner))
  return {
    recovered: { ...log.recovered, snapshot: snapshots.newest(), identity },
    directory: options.hasRealFiles === true ? directory.path : undefined,
    write: log.write,
    entries: log.entries,
    saveIdentity: (changed) => StoreDirectory.write(directory, changed),
    snapshots
  } satisfies LogStore
})

/** Fails if the file names show that the directory is not a store, is half restored, or has lost its log. */
const expectUsable = Effect.fnUntraced(function* ({ list, path }: ReadableDirectory) {
  const names = yield* list
  yield* failIfProblem(StoreDirectory.unknownFilesIn(path, names))
  yield* failIfProblem(StoreDirectory.unfinishedRestoreIn(path, names))
  yield* failIfProblem(StoreDirectory.lostLogIn(path, names))
})

/**
 * Reads what a node would recover from this store now, for the dry run of `Recover`. It changes nothing and
 * takes no lock. The store must have a log.
 */
export const openReadOnly = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  path: string,
  owner: StoreOwner
) {
  const directory = yield* files.openReadOnly(path)
  yield* expectUsable(directory)
  const snapshot = (yield* Snapshots.findNewest(directory, owner))?.snapshot.header.meta
  const { base, blocks, committed, hardState } = yield* WriteAheadLog.openReadOnly(directory, owner, snapshot)
  const { identity } = CleanStop.split(yield* StoreDirectory.read(directory))
  return { base, blocks, committed, hardState, snapshot, identity } satisfies Omit<RecoveredState, "notes">
})

const failIfProblem = (reason: StorageError["reason"] | undefined) =>
  reason === undefined ? Effect.void : Effect.fail(new StorageError({ reason }))
