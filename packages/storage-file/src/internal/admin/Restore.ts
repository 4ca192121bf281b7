/**
 * Creates the store of a node from a backup, in an empty directory.
 *
 * During a restore the directory has the file `store.restoring`, and no node starts on it. So an interrupted
 * restore cannot result in a node without data.
 */
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import { newStore } from "@effect-raft/core/unstable"
import type { LogIndex, SnapshotMeta } from "@effect-raft/core/LogEntry"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as FileStore from "../FileStore.ts"
import { type LogDirectory, LogFileSystem } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as WriteAheadLog from "../log/WriteAheadLog.ts"
import * as Snapshots from "../snapshots/Snapshots.ts"
import * as Continuation from "./Continuation.ts"

/**
 * The directory is not empty. Nothing was changed.
 *
 * @since 0.1.0
 * @category errors
 */
export class DirectoryNotEmpty extends Schema.TaggedError<DirectoryNotEmpty>()("DirectoryNotEmpty", {
  location: Schema.String,
  found: Schema.String
}) {
  override get message() {
    return `${this.location} is not empty: it holds ${this.found}; nothing was changed. A restore needs an empty or new directory`
  }
}

/** How far `continueAfter` may be from the clock, so that all members can be restored with one value. */
const toleranceMinutes = 30

/**
 * `continueAfter` is not the current time, or is missing for a cluster of several members. Nothing was
 * changed.
 *
 * @since 0.1.0
 * @category errors
 */
export class ContinueAfterInvalid extends Schema.TaggedError<ContinueAfterInvalid>()("ContinueAfterInvalid", {
  continueAfter: Schema.UndefinedOr(Schema.Number),
  /** A valid value, from the clock. */
  suggested: Schema.Natural
}) {
  override get message() {
    const problem =
      this.continueAfter === undefined
        ? "all members need the same continueAfter (--continue-after)"
        : `continueAfter (--continue-after) ${this.continueAfter} is not the current time, so fencing tokens could repeat: ` +
          `expected whole seconds, after the backup and within ${toleranceMinutes} minutes of now`
    return `${problem}; nothing was changed. Give every member the current time in seconds since 1970: ${this.suggested}`
  }
}

/**
 * The node that the new store is for, and what it contains.
 *
 * @since 0.1.0
 * @category models
 */
export interface RestoreOptions<E, R> {
  /** Created if it does not exist. */
  readonly directory: string
  /** The node that the store is for. */
  readonly owner: StoreOwner
  /** The position of the snapshot, with the new membership. */
  readonly meta: SnapshotMeta
  /** The snapshot of the state machine. If the stream fails, no node can start on the directory. */
  readonly contents: Stream.Stream<Uint8Array, E, R>
  /**
   * The current time in whole seconds since 1970. The index after which the new log continues is derived from
   * it, so that no revision or fencing token is issued twice. Default: the clock. It is required if there are
   * several members, because they all need the same value. A time more than 30 minutes from now is rejected,
   * and so is one before the backup, unless the backup's log is ahead of the clock.
   */
  readonly continueAfter?: number | undefined
  /**
   * `isImport` of the backup's header: `meta` has the last revision of another system, so no time is needed.
   */
  readonly isImport?: boolean | undefined
}

/** Tests use small segments and chunks. */
type Settings<E, R> = RestoreOptions<E, R> & Omit<FileStore.Options, "directory">

/** Creates the store durably. Returns the index after which its log continues. */
export const restore = <E, R>(
  options: Settings<E, R>
): Effect.Effect<LogIndex, StorageError | DirectoryNotEmpty | ContinueAfterInvalid | E, LogFileSystem | R> =>
  Effect.gen(function* () {
    const lastIndex = yield* chooseIndex(options)
    const files = yield* LogFileSystem
    const directory = yield* files.openDirectory(options.directory)
    yield* expectEmpty(directory)
    yield* begin(directory)
    // The stores that the members exchange when they create their cluster apply, and not those of the
    // backup's cluster.
    const { learners, voters } = options.meta.membership
    const membership = {
      _tag: "Simple",
      voters: voters.map(({ address, id }) => ({ id, address })),
      learners
    } as const
    const meta = { ...options.meta, lastIndex, membership }
    yield* Effect.scoped(Effect.andThen(directory.lock, write(directory, { ...options, meta })))
    yield* directory.remove(StoreDirectory.restoringFileName)
    yield* directory.sync
    return lastIndex
  })

const chooseIndex = Effect.fnUntraced(function* ({
  continueAfter,
  isImport,
  meta
}: Pick<RestoreOptions<never, never>, "continueAfter" | "isImport" | "meta">) {
  const nowMillis = yield* Clock.currentTimeMillis
  // After a leader with a wrong clock, the log's time does not tell when the backup was taken.
  const isLogAhead = meta.lastTimestampMillis > nowMillis
  const suggested = Math.floor(nowMillis / 1000)
  if (continueAfter === undefined) {
    if (isImport === true) return Continuation.skipFrom(meta.lastIndex)
    if (meta.membership.voters.length === 1) return Continuation.indexAfter(meta.lastIndex, nowMillis)
  } else if (
    Number.isInteger(continueAfter) &&
    (isLogAhead || continueAfter >= Math.floor(meta.lastTimestampMillis / 1000)) &&
    Math.abs(continueAfter - suggested) <= toleranceMinutes * 60
  ) {
    return Continuation.indexAfter(meta.lastIndex, continueAfter * 1000)
  }
  return yield* new ContinueAfterInvalid({ continueAfter, suggested })
})

const expectEmpty = Effect.fnUntraced(function* (directory: LogDirectory) {
  const names = yield* directory.list
  const found = names.filter((name) => !StoreDirectory.isOfFileSystem(name))
  if (found.length === 0) return
  return yield* new DirectoryNotEmpty({ location: directory.path, found: StoreDirectory.shorten(found) })
})

/** `store.restoring` is durable before anything else is written. */
export const begin = Effect.fnUntraced(function* (directory: LogDirectory) {
  const mark = yield* directory.create(StoreDirectory.restoringFileName, 0)
  yield* Effect.ensuring(mark.sync, mark.close)
  yield* directory.sync
})

const write = <E, R>(
  directory: LogDirectory,
  options: Settings<E, R>
): Effect.Effect<void, StorageError | E, R | Scope.Scope> =>
  Effect.gen(function* () {
    const { contents, meta, owner } = options
    const {
      segmentBytes = FileStore.defaultSegmentBytes,
      snapshotChunkBytes = FileStore.defaultSnapshotChunkBytes
    } = options
    const snapshots = yield* Snapshots.open(directory, {
      makeRoom: Effect.void,
      owner,
      chunkBytes: snapshotChunkBytes
    })
    const writer = yield* snapshots.writer({ meta, purpose: "Receive" })
    yield* Stream.runForEach(contents, writer.write)
    yield* writer.commit
    const log = yield* WriteAheadLog.open(directory, {
      owner,
      segmentBytes,
      newestSnapshot: snapshots.newest
    })
    yield* log.write({
      hardState: { currentTerm: Continuation.termAt(meta.lastIndex, meta.lastTerm), votedFor: null },
      base: { index: meta.lastIndex, term: meta.lastTerm },
      blocks: []
    })
    // The store has no cluster yet. The restored members create one when they are started.
    yield* StoreDirectory.write(directory, yield* newStore)
    yield* directory.sign(StoreDirectory.describe(owner))
  })
