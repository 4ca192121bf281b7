/**
 * Creates the store of a group from a backup, in a data directory that has no data of this group.
 *
 * During a restore the group's directory has the file `store.restoring`, and no node starts on it. So an interrupted restore cannot result in
 * a node without data.
 */
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import { newStore } from "@effect-raft/core/model/ClusterIdentity"
import * as LogIndex from "@effect-raft/core/model/LogIndex"
import type { SnapshotMeta } from "@effect-raft/core/model/Snapshot"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as FileStorage from "../FileStorage.ts"
import * as DirectoryLock from "../fs/DirectoryLock.ts"
import * as GroupDirectory from "../fs/GroupDirectory.ts"
import { type LogDirectory, LogFileSystem } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as WriteAheadLog from "../log/WriteAheadLog.ts"
import * as Snapshots from "../snapshots/Snapshots.ts"

/** The directory is not empty. Nothing was changed. */
export class DirectoryNotEmpty extends Schema.TaggedError<DirectoryNotEmpty>()("DirectoryNotEmpty", {
  location: Schema.String,
  found: Schema.String
}) {
  override get message() {
    return `${this.location} is not empty: it holds ${this.found}; nothing was changed. A restore needs an empty or a new directory`
  }
}

export const defaultBumpRevision = 1_000_000_000

/** It leaves room for more restores below the largest exact number. */
export const maxBumpRevision = 1e15

/** Whether a number can be `bumpRevision`. */
export const isBumpRevision = (count: number): boolean =>
  Number.isInteger(count) && count >= 1 && count <= maxBumpRevision

/** Indexes are exact up to 2^53, about 9e15. The rest is for the entries of the new cluster, and for restores with the default. */
const maxBumpedIndex = 8e15

const maxBumpAfter = (lastIndex: number): number =>
  Math.max(defaultBumpRevision, Math.min(maxBumpRevision, maxBumpedIndex - lastIndex))

/** `bumpRevision` is out of its range. Nothing was changed. */
export class BumpRevisionInvalid extends Schema.TaggedError<BumpRevisionInvalid>()("BumpRevisionInvalid", {
  bumpRevision: Schema.Number,
  /** The largest number for this backup. */
  max: Schema.Natural
}) {
  override get message() {
    return `bumpRevision is ${this.bumpRevision}: expected a whole number from 1 to ${this.max}; nothing was changed`
  }
}

/** The node that the new store is for, and what it contains. */
export interface RestoreOptions<E, R> {
  /** Created if it does not exist. */
  readonly directory: string
  /** The node that the store is for. */
  readonly owner: StoreOwner
  /** The position of the snapshot, with the new membership. */
  readonly meta: SnapshotMeta
  /** The snapshot of the state machine. If it fails, no node can start on the directory. */
  readonly contents: Stream.Stream<Uint8Array, E, R>
  /**
   * The new log continues this many indexes after the backup; the same number on all members. It must then be after every index that a
   * program has seen, or that program would miss changes, and fencing tokens would be given twice. So if a backup of the same cluster, this
   * or another one, was restored before, the backup's index plus this number must be above the last index of that restored cluster.
   * Default: {@link defaultBumpRevision}, a billion.
   */
  readonly bumpRevision?: number
  /** As in {@link FileStorage.FileStorageOptions}. */
  readonly segmentBytes?: number
  readonly snapshotChunkBytes?: number
}

/** Creates the store durably. */
export const restore = <E, R>(
  options: RestoreOptions<E, R>
): Effect.Effect<void, StorageError | DirectoryNotEmpty | BumpRevisionInvalid | E, LogFileSystem | R> =>
  Effect.gen(function* () {
    const { bumpRevision = defaultBumpRevision } = options
    const max = maxBumpAfter(options.meta.lastIndex)
    if (!isBumpRevision(bumpRevision) || bumpRevision > max)
      return yield* new BumpRevisionInvalid({ bumpRevision, max })
    const files = yield* LogFileSystem
    const root = yield* files.openDirectory(options.directory)
    const directory = yield* GroupDirectory.open(root, options.owner.groupId)
    yield* expectEmpty(directory)
    yield* begin(directory)
    yield* Effect.scoped(Effect.andThen(root.lock, write(directory, options)))
    yield* directory.remove(StoreDirectory.restoringFileName)
    yield* directory.sync
  })

const expectEmpty = Effect.fnUntraced(function* (directory: LogDirectory) {
  const names = yield* directory.list
  const ofOtherGroups = names.includes(GroupDirectory.parentName)
    ? [GroupDirectory.parentName, DirectoryLock.lockFileName]
    : []
  const found = names.filter((name) => !StoreDirectory.isOfFileSystem(name) && !ofOtherGroups.includes(name))
  if (found.length === 0) return
  return yield* new DirectoryNotEmpty({ location: directory.path, found: StoreDirectory.shorten(found) })
})

/** `store.restoring` is durable before anything else is written. */
const begin = Effect.fnUntraced(function* (directory: LogDirectory) {
  const mark = yield* directory.create(StoreDirectory.restoringFileName, 0)
  yield* Effect.ensuring(mark.sync, mark.close)
  yield* directory.sync
})

const write = <E, R>(
  directory: LogDirectory,
  options: RestoreOptions<E, R>
): Effect.Effect<void, StorageError | E, R | Scope.Scope> =>
  Effect.gen(function* () {
    const { bumpRevision = defaultBumpRevision, contents, owner } = options
    const meta = { ...options.meta, lastIndex: LogIndex.plus(options.meta.lastIndex, bumpRevision) }
    const {
      segmentBytes = FileStorage.defaultSegmentBytes,
      snapshotChunkBytes = FileStorage.defaultSnapshotChunkBytes
    } = options
    const snapshots = yield* Snapshots.open(directory, { owner, chunkBytes: snapshotChunkBytes })
    const writer = yield* snapshots.writer({ meta, purpose: "Receive" })
    yield* Stream.runForEach(contents, writer.write)
    yield* writer.commit
    const log = yield* WriteAheadLog.open(directory, {
      owner,
      segmentBytes,
      newestSnapshot: snapshots.newest
    })
    yield* log.write({
      // The vote of the last term is unknown, and not needed in a new cluster.
      hardState: { currentTerm: meta.lastTerm, votedFor: null },
      base: { index: meta.lastIndex, term: meta.lastTerm },
      blocks: []
    })
    // The store has no cluster yet. The restored members create one when they are started.
    yield* StoreDirectory.write(directory, yield* newStore)
    yield* directory.sign(StoreDirectory.describe(owner))
  })
