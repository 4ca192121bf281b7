/** Opens the stores of a node on a `LogFileSystem`: real files, or those of a test. */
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
import * as WriteAheadLog from "./log/WriteAheadLog.ts"
import * as Snapshots from "./snapshots/Snapshots.ts"

/** `FileStorage.Options` as numbers. */
export interface Options {
  readonly directory: string | ((owner: StoreOwner) => string)
  readonly segmentBytes?: number | undefined
  readonly snapshotChunkBytes?: number | undefined
  /** Whether a database can open the directory. It does not use `LogFileSystem`. */
  readonly hasRealFiles?: boolean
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
  // Before the lock, so that not even a lock file is created in a directory with other files.
  yield* refuse(StoreDirectory.unknownFilesIn(directory.path, yield* directory.list))
  yield* directory.lock
  yield* refuseUnusable(directory)
  const { segmentBytes = defaultSegmentBytes, snapshotChunkBytes = defaultSnapshotChunkBytes } = options
  const makeRoom: Effect.Effect<void> = Effect.suspend(() => log.makeRoom)
  const snapshots = yield* Snapshots.open(directory, { owner, chunkBytes: snapshotChunkBytes, makeRoom })
  const { newest } = snapshots
  // Before the log, which is changed when it is opened.
  const saved = yield* StoreDirectory.read(directory)
  const log = yield* WriteAheadLog.open(directory, { owner, segmentBytes, newestSnapshot: newest })
  yield* snapshots.tidy
  // Only now, because a store that is refused must not be changed.
  yield* directory.sign(StoreDirectory.describe(owner))
  return {
    recovered: { ...log.recovered, snapshot: newest(), identity: saved },
    directory: options.hasRealFiles === true ? directory.path : undefined,
    write: log.write,
    entries: log.entries,
    saveIdentity: (changed) => StoreDirectory.write(directory, changed),
    snapshots
  } satisfies LogStore
})

const refuseUnusable = Effect.fnUntraced(function* ({ list, path }: ReadableDirectory) {
  const names = yield* list
  yield* refuse(StoreDirectory.unknownFilesIn(path, names))
  yield* refuse(StoreDirectory.unfinishedRestoreIn(path, names))
  yield* refuse(StoreDirectory.lostLogIn(path, names))
})

/** Reads what a node would find in this store now. Changes and locks nothing. */
export const openReadOnly = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  path: string,
  owner: StoreOwner
) {
  const directory = yield* files.openReadOnly(path)
  yield* refuseUnusable(directory)
  const snapshot = (yield* Snapshots.findNewest(directory, owner))?.snapshot.header.meta
  const { base, blocks, committed, hardState } = yield* WriteAheadLog.openReadOnly(directory, owner, snapshot)
  const saved = yield* StoreDirectory.read(directory)
  return { base, blocks, committed, hardState, snapshot, identity: saved } satisfies Omit<
    RecoveredState,
    "notes"
  >
})

const refuse = (reason: StorageError["reason"] | undefined) =>
  reason === undefined ? Effect.void : Effect.fail(new StorageError({ reason }))
