/**
 * A state on disk (see the module `OnDisk`), which is the node's snapshot.
 *
 * The store keeps only a *mark*: an empty snapshot that says how far the state is durable. So the log is compacted as for
 * any other state, and lost files of the state are noticed. A leader's snapshot or a restored backup is an ordinary
 * snapshot in the store until it is installed, so a crash during the installation only repeats it.
 */
import * as Bytes from "effect/Bytes"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { Files, OnDisk } from "../../OnDisk.ts"
import { messageOf } from "../../RaftError.ts"
import type { StoreId } from "../model/ClusterIdentity.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import {
  DamagedStore,
  IoFailed,
  type LogStore,
  type SnapshotReader,
  type SnapshotStore,
  StorageError
} from "../ports/RaftStorage.ts"
import * as Position from "./Position.ts"

/** The number of bytes that are read from a snapshot at once. */
const readBytes = 512 * 1024

export class DiskState {
  readonly files: Files<unknown>
  /** Of the last commit; `undefined` for the initial state. */
  position: Position.Position | undefined
  /** Each commit names the store. A new one gets its id after this is opened, and before the first commit. */
  storeId: StoreId | undefined
  private readonly snapshots: SnapshotStore
  private readonly directory: string
  /** Held while the state changes or is committed, so that a commit is between two entries. */
  private readonly changing = Semaphore.makeUnsafe(1)
  /** Held while a mark is written or a snapshot is installed. */
  private readonly marking = Semaphore.makeUnsafe(1)
  private readonly failed = Deferred.makeUnsafe<never, StorageError>()
  /** The state may be partially updated, so it must not be committed. */
  private isBroken = false

  constructor(files: Files<unknown>, snapshots: SnapshotStore, directory: string, storeId?: StoreId) {
    this.files = files
    this.snapshots = snapshots
    this.directory = directory
    this.storeId = storeId
    const found = files.recovered && Position.codec.decode(files.recovered)
    if (found !== undefined && found.storeId !== storeId) throw new Error("they were written by another node")
    this.position = found
  }

  /** Fails when a commit or flush has failed, in whichever fiber. Neither may be repeated, so the node must stop. */
  readonly failure: Effect.Effect<never, StorageError> = Deferred.await(this.failed)

  /** The index of the last commit. */
  get index(): number {
    return this.position?.meta.lastIndex ?? 0
  }

  /** Runs what changes the state. If that fails, nothing is committed any more. */
  change<A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return this.changing.withPermit(Effect.onError(effect, () => Effect.sync(() => (this.isBroken = true))))
  }

  /** Commits the state with the position that `current` returns, if it returns one. */
  commit(current: () => Position.Position | undefined): Effect.Effect<void, StorageError> {
    return this.changing.withPermit(
      Effect.suspend(() => {
        if (this.isBroken) return Effect.fail(this.ioFailed("commit", "the state machine has failed"))
        const position = current()
        if (position === undefined) return Effect.void
        return Effect.try({
          try: () => {
            this.files.commit(Position.codec.encode({ ...position, storeId: this.storeId! }))
            this.position = position
          },
          catch: (cause) => this.ioFailed("commit", cause)
        }).pipe(Effect.andThen(this.files.afterCommit), Effect.tapError(this.stop))
      })
    )
  }

  /** Makes the commits durable, and then says so in the store. Does nothing if they do not reach to `meta`. */
  mark(meta: SnapshotMeta): Effect.Effect<void, StorageError> {
    return this.marking.withPermit(
      Effect.suspend(() =>
        this.index < meta.lastIndex
          ? Effect.void
          : Effect.andThen(Effect.tapError(this.files.flush, this.stop), this.writeMark(meta))
      )
    )
  }

  /**
   * Replaces the state with a snapshot of the store. `replace` must call its first argument, which switches the state, so
   * that it can do more in the same step.
   */
  install<E>(
    reader: SnapshotReader,
    replace: (switchState: () => void, position: Position.Position) => Effect.Effect<void, E>
  ): Effect.Effect<void, E | StorageError> {
    const { meta, sizeBytes } = reader
    const { sessionBytes = 0 } = meta
    return Effect.gen({ self: this }, function* () {
      const sessions = Bytes.concat(yield* Stream.runCollect(bytesOf(reader, 0, sessionBytes)))
      const position = { meta, sessions }
      const bytes = bytesOf(reader, sessionBytes, sizeBytes)
      const switchState = yield* this.files.install(
        bytes,
        Position.codec.encode({ ...position, storeId: this.storeId! })
      )
      yield* replace(switchState, position)
      this.position = position
      // This removes the snapshot, which is as large as the state.
      yield* this.writeMark(meta)
    }).pipe((install) => this.marking.withPermit(install))
  }

  /** A copy of the last commit as a snapshot. `idAt` must return a new id, because two copies may have other bytes. */
  copy(idAt: (index: number) => string) {
    return Effect.gen({ self: this }, function* () {
      if (this.position === undefined) return yield* this.ioFailed("copy", "the node has no state yet")
      const copy = yield* this.files.export
      const { meta, sessions } = Position.codec.decode(copy.position)
      const reader: SnapshotReader = {
        meta: { ...meta, id: idAt(meta.lastIndex) },
        sizeBytes: sessions.byteLength + copy.sizeBytes,
        read: (offset, maxBytes) =>
          offset < sessions.byteLength || copy.sizeBytes === 0
            ? Effect.succeed(sessions.subarray(offset, offset + maxBytes))
            : copy.read(offset - sessions.byteLength, maxBytes)
      }
      return reader
    })
  }

  /** The metadata of a mark at `meta`. */
  markOf({ sessionBytes: _, ...meta }: SnapshotMeta): SnapshotMeta {
    return { ...meta, onDiskBytes: Math.ceil(this.files.sizeBytes()) }
  }

  private writeMark(meta: SnapshotMeta): Effect.Effect<void, StorageError> {
    return this.snapshots.writer({ meta: this.markOf(meta), purpose: "Take" }).pipe(
      Effect.flatMap((writer) => writer.commit),
      Effect.scoped
    )
  }

  private readonly stop = (error: StorageError) => {
    this.isBroken = true
    return Deferred.fail(this.failed, error)
  }

  private ioFailed(operation: string, cause: unknown): StorageError {
    if (cause instanceof StorageError) return cause
    const reason = new IoFailed({ operation, location: this.directory, detail: messageOf(cause) })
    return new StorageError({ reason })
  }
}

/** The bytes of a snapshot from `start` up to `end`. */
export const bytesOf = (reader: SnapshotReader, start: number, end: number) =>
  Stream.paginate(start, (offset) =>
    offset >= end
      ? Effect.succeed([[], Option.none<number>()] as const)
      : Effect.map(
          reader.read(offset, Math.min(readBytes, end - offset)),
          (chunk) => [[chunk], Option.some(offset + chunk.byteLength)] as const
        )
  )

/**
 * Opens the state until the Scope closes, and brings it and the store's newest snapshot to the same index. Returns
 * `undefined` if the state is in memory.
 */
export const open = Effect.fnUntraced(function* (
  { directory, recovered: { identity, snapshot }, snapshots }: LogStore,
  onDisk: OnDisk<unknown> | undefined
) {
  if (directory === undefined || onDisk === undefined) return undefined
  const damaged = (detail: string) =>
    new StorageError({ reason: new DamagedStore({ location: directory, offset: 0, detail }) })
  const files = yield* onDisk.open(directory)
  const disk = yield* Effect.try({
    try: () => new DiskState(files, snapshots, directory, identity?.storeId),
    catch: (cause) => damaged(`the files of the state have an invalid position: ${messageOf(cause)}`)
  })
  const stored = snapshot?.lastIndex ?? 0
  if (disk.index >= stored) {
    const isMarked = disk.index === stored && snapshot?.onDiskBytes !== undefined
    if (disk.position !== undefined && !isMarked) yield* disk.mark(disk.position.meta)
    return disk
  }
  if (snapshot?.onDiskBytes !== undefined)
    return yield* damaged(
      `the files of the state are missing or too old: they end at index ${disk.index}, but were durable up to ${stored}`
    )
  yield* Effect.scoped(Effect.flatMap(snapshots.reader, (reader) => disk.install(reader!, Effect.sync)))
  return disk
})
