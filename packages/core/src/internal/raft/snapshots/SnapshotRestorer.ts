/**
 * Restores the state machine from a snapshot, chunk by chunk, so that a large snapshot neither blocks the
 * event loop nor sits in memory twice. The application does the decoding: it returns a _restoration_, which
 * builds a new state from the chunks while the current state stays in use.
 *
 * The chunks of a leader's snapshot are decoded as they arrive (`addChunk` and `decodeAdded`). The result
 * replaces the state only when the applier calls `restore`, after the snapshot is durable and the actor has
 * installed it. If no such result is ready, `restore` reads the snapshot from disk. That happens at startup,
 * and after a resumed transfer, whose first chunks were not decoded.
 *
 * An error while decoding chunks that are still arriving is ignored, because that snapshot may never be
 * installed. An error in `restore` stops the node.
 */
import * as Effect from "effect/Effect"
import { isStop, type Stop } from "../errors/Reason.ts"
import { MachineFailure } from "../errors/Stops.ts"
import * as LocalCause from "../../util/LocalCause.ts"
import { type SnapshotReader, type SnapshotStore, StorageError } from "../ports/RaftStorage.ts"
import type * as LogIndex from "../model/LogIndex.ts"
import type { Restoration, SnapshotMeta } from "../model/Snapshot.ts"
import { describeError } from "../../util/ErrorText.ts"

/** A chunk of a leader's snapshot. Each one begins where the previous one ended. */
export interface ReceivedChunk {
  readonly snapshot: SnapshotMeta
  readonly offset: number
  readonly data: Uint8Array
}

/**
 * The optional members are for a state machine that keeps files of its own, such as a database. Their
 * contents are at the end of the snapshot, and are copied to disk by `install` instead of being decoded.
 */
export interface SnapshotRestoration extends Restoration {
  /**
   * How many bytes from the beginning of the snapshot `add` needs. The answer may change as chunks are added.
   * Default: all of them.
   */
  readonly neededBytes?: () => number
  /**
   * Reads the part of the snapshot that `add` did not need. It must then call `finish`, which replaces the
   * state, with the number of the snapshot's bytes that stay in the snapshot store.
   */
  readonly install?: (
    snapshot: SnapshotReader,
    finish: (storedBytes: number) => void
  ) => Effect.Effect<void, Failure>
}

export interface Restored {
  /** The last entry that the state covers. */
  readonly index: LogIndex.LogIndex
  /** The size of the stored snapshot. */
  readonly sizeBytes: number
}

/** A new state that is being built from a snapshot, and has not replaced the current state yet. */
interface PendingState {
  readonly meta: SnapshotMeta
  readonly restoration: SnapshotRestoration
  /** How many bytes of the snapshot have been added to `restoration`. */
  addedBytes: number
}

/**
 * Snapshots are read and written in chunks of this size, so that computing a checksum does not block the
 * event loop for long.
 */
export const chunkBytes = 512 * 1024

export type SnapshotRestorer = ReturnType<typeof make>

export const make = (
  beginRestoration: (meta: SnapshotMeta) => SnapshotRestoration,
  snapshots: Pick<SnapshotStore, "reader">
) => {
  /**
   * The state that is being built from the chunks of a leader's snapshot. It is dropped if a chunk does not
   * continue it or can't be decoded, if the applier gets past its index, or when `restore` goes ahead with
   * any snapshot.
   */
  let arriving: PendingState | undefined

  const begin = (meta: SnapshotMeta): PendingState => ({
    meta,
    restoration: beginRestoration(meta),
    addedBytes: 0
  })

  /**
   * Replaces the state with the newest snapshot on disk, which must cover `index`. `onReplaced` is called in
   * the same step, so that no other fiber sees the new state together with the previous applied index.
   *
   * Does nothing if the snapshot ends after `commitIndex`. Such a snapshot has only just arrived, and the
   * actor has yet to install it.
   */
  const restore = Effect.fnUntraced(function* (
    index: LogIndex.LogIndex,
    onReplaced: (restored: Restored) => void,
    commitIndex: () => number = () => Infinity
  ) {
    const reader = yield* snapshots.reader
    if (reader === undefined || reader.meta.lastIndex < index)
      return yield* new MachineFailure({ index, detail: "there is no snapshot on disk that covers it" })
    const { meta, sizeBytes } = reader
    if (meta.lastIndex > commitIndex()) return

    const hasFullyArrived = arriving?.meta.id === meta.id && arriving.addedBytes === sizeBytes
    const arrived = hasFullyArrived ? arriving : undefined
    arriving = undefined
    const { restoration } = arrived ?? (yield* readFromDisk(reader))

    const finish = (storedBytes: number): void => {
      restoration.finish()
      onReplaced({ index: meta.lastIndex, sizeBytes: storedBytes })
    }
    if (restoration.install === undefined) yield* attempt(meta, () => finish(sizeBytes))
    else yield* restoration.install(reader, finish)
  }, Effect.scoped)

  /**
   * Reads and decodes as much of a stored snapshot as its restoration needs, letting other fibers run in
   * between.
   */
  const readFromDisk = Effect.fnUntraced(function* (reader: SnapshotReader) {
    const { meta, sizeBytes } = reader
    const pending = yield* attempt(meta, () => begin(meta))
    const needsMore = () =>
      pending.addedBytes < Math.min(sizeBytes, pending.restoration.neededBytes?.() ?? Infinity)
    while (needsMore()) {
      const chunk = yield* reader.read(pending.addedBytes, chunkBytes)
      yield* attempt(meta, () => add(pending, chunk))
      while (yield* attempt(meta, () => decodeSome(pending))) yield* Effect.yieldNow
      if (needsMore()) yield* Effect.yieldNow
    }
    return pending
  })

  /**
   * Calls `use`, and drops the arriving state if it throws. If that snapshot is installed later, `restore`
   * reads it from disk, and reports the error then.
   */
  const dropArrivingOnError = <A>(use: () => A): A | undefined => {
    try {
      return use()
    } catch {
      arriving = undefined
      return undefined
    }
  }

  /** Adds a chunk of a leader's snapshot, which may never be completed. */
  const addChunk = ({ data, offset, snapshot }: ReceivedChunk): void =>
    dropArrivingOnError(() => {
      const continuesArriving = arriving?.meta.id === snapshot.id && arriving.addedBytes === offset
      // A snapshot can only be decoded from its beginning, so the chunks of a resumed transfer are ignored.
      if (!continuesArriving) arriving = offset === 0 ? begin(snapshot) : undefined
      if (arriving !== undefined) add(arriving, data)
    })

  /** Decodes the data that `addChunk` has queued, letting other fibers run in between. */
  const decodeAdded: Effect.Effect<void> = Effect.suspend(() => {
    const hasMore = dropArrivingOnError(() => arriving !== undefined && decodeSome(arriving))
    return hasMore === true ? Effect.andThen(Effect.yieldNow, decodeAdded) : Effect.void
  })

  return {
    addChunk,
    decodeAdded,
    restore,
    /**
     * Everything up to `index` has been applied, so an arriving snapshot that ends there or earlier is not
     * needed.
     */
    forget: (index: LogIndex.LogIndex) => {
      if (arriving !== undefined && arriving.meta.lastIndex <= index) arriving = undefined
    }
  }
}

const add = (pending: PendingState, chunk: Uint8Array): void => {
  pending.restoration.add(chunk)
  pending.addedBytes += chunk.byteLength
}

/**
 * Some restorations only queue a chunk when it is added. This lets them decode for a few milliseconds, and
 * returns whether more is queued.
 */
const decodeSome = ({ restoration }: PendingState): boolean => restoration.step?.() ?? false

/** Runs one step of restoring the given snapshot, and turns an exception into a {@link failure}. */
export const attempt = <A>({ lastIndex }: SnapshotMeta, use: () => A) =>
  Effect.try({ try: use, catch: (cause) => failure(lastIndex, cause) })

export type Failure = Stop | StorageError

/**
 * The reason for stopping a node whose state machine has thrown `cause` at `index`. If the application has
 * thrown a reason of its own, that is passed on unchanged.
 */
export const failure = (index: LogIndex.LogIndex, cause: unknown): Failure =>
  isStop(cause) || cause instanceof StorageError
    ? cause
    : LocalCause.attach(new MachineFailure({ index, detail: describeError(cause) }), cause)
