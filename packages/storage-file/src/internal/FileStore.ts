/** Opens the stores of a node on a `LogFileSystem`: real files, or those of a test. */
import {
  ForeignStore,
  type LogStore,
  RaftStorage,
  type RecoveredState,
  StorageError,
  type StoreOwner,
  StoreLocked
} from "@effect-raft/core/RaftStorage"
import { groupCountOf, type GroupId } from "@effect-raft/core/Identity"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import type * as Scope from "effect/Scope"
import * as GroupDirectory from "./fs/GroupDirectory.ts"
import { type LogDirectory, LogFileSystem, type ReadableDirectory } from "./fs/LogFileSystem.ts"
import * as StoreDirectory from "./fs/StoreDirectory.ts"
import * as WriteAheadLog from "./log/WriteAheadLog.ts"
import * as Snapshots from "./snapshots/Snapshots.ts"

/** `FileStorage.Options` as numbers. */
export interface Options {
  readonly directory: string | ((owner: StoreOwner) => string)
  readonly segmentBytes?: number | undefined
  readonly snapshotChunkBytes?: number | undefined
  /** Whether a state on disk can open the directory. It does not use `LogFileSystem`. */
  readonly hasRealFiles?: boolean
}

export const defaultSegmentBytes = 16 * 1024 * 1024
export const defaultSnapshotChunkBytes = 64 * 1024

/** The stores of the groups of one node in `directory`. Opening one may fail with any reason of `StorageError`. */
export const layer = (options: Options): Layer.Layer<RaftStorage, never, LogFileSystem> =>
  Layer.effect(
    RaftStorage,
    Effect.flatMap(LogFileSystem, (files) => make(files, options))
  )

/** The same without a layer. */
export const make = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  options: Options
): Effect.fn.Return<RaftStorage["Service"], never, Scope.Scope> {
  // Locked from the time when the first group is opened until the last one is closed.
  const directories = yield* RcMap.make({ lookup: (path: string) => lockDirectory(files, path) })
  return RaftStorage.of({
    open: (owner) => {
      const path = typeof options.directory === "string" ? options.directory : options.directory(owner)
      return Effect.flatMap(RcMap.get(directories, path), (locked) => open(files, locked, options, owner))
    }
  })
})

interface LockedDirectory {
  readonly root: LogDirectory
  /** The groups that are open. */
  readonly groups: Set<GroupId>
}

const lockDirectory = Effect.fnUntraced(function* (files: LogFileSystem["Service"], path: string) {
  const root = yield* files.openDirectory(path)
  // Before the lock, so that not even a lock file is created in a directory with other files.
  yield* refuse(StoreDirectory.unknownFilesIn(root.path, yield* root.list))
  yield* root.lock
  const locked: LockedDirectory = { root, groups: new Set() }
  return locked
})

const open = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  { groups, root }: LockedDirectory,
  options: Options,
  owner: StoreOwner
) {
  const { groupId } = owner
  if (groups.has(groupId)) {
    const locked = { location: root.path, owner: `${StoreDirectory.describe(owner)}, in this process` }
    return yield* new StorageError({ reason: new StoreLocked(locked) })
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => groups.add(groupId)),
    () => Effect.sync(() => groups.delete(groupId))
  )
  yield* refuseOtherCount(files, { groups, root }, owner)
  const directory = yield* GroupDirectory.open(root, groupId)
  yield* refuseUnusable(directory)
  const { segmentBytes = defaultSegmentBytes, snapshotChunkBytes = defaultSnapshotChunkBytes } = options
  const snapshots = yield* Snapshots.open(directory, { owner, chunkBytes: snapshotChunkBytes })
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
    saveIdentity: (changed) => StoreDirectory.write(directory, changed),
    snapshots
  } satisfies LogStore
})

/** With another number of groups, all ids are new, so the node would start empty beside its data. */
const refuseOtherCount = Effect.fnUntraced(function* (
  files: LogFileSystem["Service"],
  { groups, root }: LockedDirectory,
  owner: StoreOwner
) {
  const count = groupCountOf(owner.groupId)
  if (count === undefined) return
  // A group that is being opened may have no directory yet.
  const others = [...(yield* GroupDirectory.othersIn(files, root)), ...groups]
  const groupId = others.find((other) => (groupCountOf(other) ?? count) !== count)
  if (groupId !== undefined)
    yield* refuse(new ForeignStore({ location: root.path, expected: owner, found: { ...owner, groupId } }))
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
  const directory = yield* files.openReadOnly(GroupDirectory.pathOf(path, owner.groupId))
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
