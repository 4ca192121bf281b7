/**
 * Restores the state machine from a snapshot, chunk by chunk, so that a large snapshot neither blocks the
 * event loop nor sits in memory twice.
 *
 * The chunks of a leader's snapshot are decoded as they arrive. The result replaces the state only when the
 * snapshot is complete, durable and installed. The newest snapshot is read from disk instead at startup, and
 * after a resumed transfer, whose first chunks were not decoded.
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

/** The optional members are for a state machine that copies the end of a snapshot into files of its own. */
export interface SnapshotRestoration extends Restoration {
  /**
   * How many bytes of the snapshot `add` needs, as far as that is known from the chunks so far. Default: all.
   */
  readonly neededBytes?: () => number
  /** Reads the rest, and calls `finish` with the number of bytes that stay in the store. */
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

/** A state that is being restored. */
interface Prepared {
  readonly meta: SnapshotMeta
  readonly restoration: SnapshotRestoration
  /** The number of bytes that were added. */
  bytes: number
}

/**
 * Snapshots are read and written in pieces of this size, so that their checksums do not block the event loop.
 */
export const chunkBytes = 512 * 1024

export type SnapshotRestorer = ReturnType<typeof make>

export const make = (
  begin: (meta: SnapshotMeta) => SnapshotRestoration,
  snapshots: Pick<SnapshotStore, "reader">
) => {
  let arriving: Prepared | undefined

  const prepare = (meta: SnapshotMeta): Prepared => ({ meta, restoration: begin(meta), bytes: 0 })

  const take = ({ data, offset, snapshot }: ReceivedChunk): Prepared | undefined => {
    const isNext = arriving?.meta.id === snapshot.id && arriving.bytes === offset
    const prepared = isNext ? arriving : offset === 0 ? prepare(snapshot) : undefined
    if (prepared !== undefined) add(prepared, data)
    return prepared
  }

  const read = Effect.fnUntraced(function* (reader: SnapshotReader) {
    const { meta, sizeBytes } = reader
    const prepared = yield* attempt(meta, () => prepare(meta))
    const end = () => Math.min(sizeBytes, prepared.restoration.neededBytes?.() ?? Infinity)
    while (prepared.bytes < end()) {
      const chunk = yield* reader.read(prepared.bytes, chunkBytes)
      yield* attempt(meta, () => add(prepared, chunk))
      while (yield* attempt(meta, () => step(prepared))) yield* Effect.yieldNow
      if (prepared.bytes < end()) yield* Effect.yieldNow
    }
    return prepared
  })

  /**
   * Replaces the state with the newest snapshot on disk, which must cover `index`. `onReplaced` is called in
   * the same step, so no other fiber sees the new state with the previous index. It does nothing if that
   * snapshot ends after `commitIndex`: the snapshot has only just arrived, and the actor has yet to install
   * it.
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
    const hasArrived = arriving?.meta.id === meta.id && arriving.bytes === sizeBytes
    const arrived = hasArrived ? arriving : undefined
    arriving = undefined
    const { restoration } = arrived ?? (yield* read(reader))
    const finish = (storedBytes: number): void => {
      restoration.finish()
      onReplaced({ index: meta.lastIndex, sizeBytes: storedBytes })
    }
    yield* restoration.install?.(reader, finish) ?? attempt(meta, () => finish(sizeBytes))
  }, Effect.scoped)

  const orForget = <A>(use: () => A): A | undefined => {
    try {
      return use()
    } catch {
      // If this snapshot is installed later, it is read from disk, and the error is reported then.
      return (arriving = undefined)
    }
  }

  /** Decodes the data that `addChunk` queued, letting other fibers run in between. */
  const decodeAdded: Effect.Effect<void> = Effect.suspend(() =>
    orForget(() => arriving && step(arriving)) === true
      ? Effect.andThen(Effect.yieldNow, decodeAdded)
      : Effect.void
  )

  return {
    /** Adds a chunk of a leader's snapshot, which may never be completed. */
    addChunk: (arrival: ReceivedChunk) => {
      arriving = orForget(() => take(arrival))
    },
    decodeAdded,
    restore,
    /** Everything up to `index` is applied, so a received snapshot that ends there is not needed. */
    forget: (index: LogIndex.LogIndex) => {
      if (arriving !== undefined && arriving.meta.lastIndex <= index) arriving = undefined
    }
  }
}

const add = (prepared: Prepared, chunk: Uint8Array): void => {
  prepared.restoration.add(chunk)
  prepared.bytes += chunk.byteLength
}

const step = ({ restoration }: Prepared): boolean => restoration.step?.() ?? false

/** Runs one step of restoring the given snapshot. */
export const attempt = <A>({ lastIndex }: SnapshotMeta, use: () => A) =>
  Effect.try({ try: use, catch: (cause) => failure(lastIndex, cause) })

export type Failure = Stop | StorageError

/**
 * The reason for stopping a node after its state machine threw at `index`. The application may throw a reason
 * of its own.
 */
export const failure = (index: LogIndex.LogIndex, cause: unknown): Failure =>
  isStop(cause) || cause instanceof StorageError
    ? cause
    : LocalCause.attach(new MachineFailure({ index, detail: describeError(cause) }), cause)
