/**
 * Snapshots for a node whose state is in the user's storage engine, an `OnDiskStateMachine`.
 * `EngineApplication` passes these functions to Raft. There are two kinds of snapshot:
 *
 * - A _mark_ holds no data. It only records up to which log index the engine has flushed its state, so that
 *   the log can be compacted without copying anything. All snapshots that a node takes for itself are marks.
 * - A _copy_ holds the bytes of an export of the engine. The leader makes one for a follower that needs
 *   compacted entries. The follower stores it as an ordinary snapshot, installs it in its engine, and then
 *   replaces it with a mark.
 *
 * An export is a stream, but a snapshot transfer must know the size in advance, and be able to rewind to any
 * offset. So the leader first writes the export into a temporary file, the _spool_ file.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { describeError } from "../../util/ErrorText.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import type { SnapshotReader, SnapshotWriter, StorageError } from "../ports/RaftStorage.ts"
import type { Raft } from "../Raft.ts"
import { chunkBytes } from "../snapshots/SnapshotRestorer.ts"
import * as CapturedSnapshot from "../snapshots/CapturedSnapshot.ts"
import type { SnapshotHints } from "../snapshots/SnapshotPolicy.ts"
import type { Engine } from "./Engine.ts"
import { toIoFailed } from "./Position.ts"

/**
 * Writes a stream of the user's, in pieces of at most `chunkBytes`. Its chunks may have any size, and their
 * type is not trusted.
 */
export const writeAll = <E, R>(write: SnapshotWriter["write"], bytes: Stream.Stream<Uint8Array, E, R>) =>
  Stream.runForEach(bytes, (chunk) => {
    if (!(chunk instanceof Uint8Array))
      return Effect.fail(toIoFailed("export", `expected a stream of Uint8Array, but got a ${typeof chunk}`))
    const writePiece = (offset: number) => write(chunk.subarray(offset, offset + chunkBytes))
    return Effect.forEach(pieceOffsets(chunk.byteLength), writePiece, { discard: true })
  })

/** The offsets at which the pieces begin, if `sizeBytes` are divided into pieces of `chunkBytes`. */
const pieceOffsets = (sizeBytes: number): ReadonlyArray<number> =>
  Array.from({ length: Math.ceil(sizeBytes / chunkBytes) }, (_, piece) => piece * chunkBytes)

/**
 * Reads a stored snapshot for the engine, one piece at a time. Each piece is copied, because the engine might
 * modify it, and a store's bytes must not be modified.
 */
const readAll = ({ read, sizeBytes }: SnapshotReader): Stream.Stream<Uint8Array, StorageError> =>
  Stream.mapEffect(Stream.fromIterable(pieceOffsets(sizeBytes), { chunkSize: 1 }), (offset) =>
    Effect.map(read(offset, chunkBytes), (bytes) => new Uint8Array(bytes))
  )

export const make = ({ applier, node }: Raft, engine: Engine) => {
  const { supervisor } = node
  const { snapshots } = node.store
  /**
   * Held while a mark is written. The store has only one writer for a node's own snapshots, but two fibers
   * write marks: the snapshotter, and the applier after an install.
   */
  const writerLock = Semaphore.makeUnsafe(1)

  const size = trackSize(engine, node.state().snapshot?.ownFileBytes ?? 0)

  /**
   * The metadata of a mark at the same index as `meta`, which may be that of a copy. A mark is recognized by
   * its field `ownFileBytes`, and a copy by `isExport`.
   */
  const toMark = ({ isExport: _, ...meta }: SnapshotMeta): SnapshotMeta => ({
    ...meta,
    id: `${node.owner.nodeId}-${meta.lastIndex}-mark`,
    ownFileBytes: size.bytes()
  })

  /**
   * Opens the store's writer for a mark. The engine is flushed first, because the mark promises that the
   * state is durable, and lets Raft drop the entries that produced it. Needs `writerLock`.
   */
  const openMarkWriter = (meta: SnapshotMeta) =>
    engine.flush.pipe(
      Effect.andThen(size.refresh),
      Effect.andThen(() => snapshots.writer({ meta: toMark(meta), purpose: "Take" }))
    )
  const writeMark = (meta: SnapshotMeta) =>
    Effect.scoped(Effect.flatMap(openMarkWriter(meta), ({ commit }) => commit))

  /**
   * Removes an installed copy from the store, by replacing it with a mark. A failure is only logged, because
   * a leftover copy is harmless: it takes up space until the next mark replaces it.
   */
  const removeCopy = (meta: SnapshotMeta) =>
    Effect.catch(writeMark(meta), ({ message }) =>
      Effect.logWarning(
        `A copy of the state will remain in the directory until the next snapshot: ${message}`
      )
    )

  /** The metadata for a copy of the engine's current state. */
  const makeCopyMeta = (): SnapshotMeta => {
    const { configurations, log, snapshot } = node.state()
    const index = engine.index()
    // If the engine is at the index of the stored snapshot, that entry may no longer be in the log.
    const lastEntry =
      index === snapshot?.lastIndex
        ? { index, term: snapshot.lastTerm, timestampMillis: snapshot.lastTimestampMillis }
        : RaftLog.entryAt(log, index)
    const meta = CapturedSnapshot.makeMeta(node.owner.nodeId, node.randomNumber(), configurations, lastEntry)
    return { ...meta, isExport: true }
  }

  /**
   * Writes an export into a spool file, and returns a reader of that file. The file exists until the Scope
   * closes. The export has a Scope of its own, so that the engine can release it as soon as the file is
   * written.
   */
  const spoolExport = Effect.gen(function* () {
    const exportScope = yield* Scope.fork(yield* Effect.scope)
    const { bytes, description: meta } = yield* Scope.provide(engine.export(makeCopyMeta), exportScope)
    const reader = yield* snapshots.spool(meta, (write) =>
      writeAll(write, bytes).pipe(
        Scope.use(exportScope),
        // A defect would stop the node, but a failed export should fail only this copy.
        Effect.catchDefect((defect) => Effect.fail(toIoFailed("export", defect)))
      )
    )
    size.onCopy(reader.sizeBytes)
    return reader
  })

  return {
    hints: size.hints,

    /**
     * For `Application.snapshot`: a snapshot without chunks, whose writer flushes the engine first. It holds
     * `writerLock` until the writer's Scope closes.
     */
    mark: (meta: SnapshotMeta): CapturedSnapshot.CapturedSnapshot => ({
      meta: toMark(meta),
      chunks: [],
      writer: Effect.andThen(
        Effect.acquireRelease(writerLock.take(1), () => writerLock.release(1), { interruptible: true }),
        openMarkWriter(meta)
      )
    }),

    /**
     * Installs a stored copy, unless the engine already has that state, and then removes the copy. It does
     * nothing if the stored snapshot is a mark.
     */
    install: Effect.fnUntraced(function* (reader: SnapshotReader) {
      const { meta } = reader
      const isMark = meta.ownFileBytes !== undefined
      if (isMark) return
      size.onCopy(reader.sizeBytes)
      if (engine.index() < meta.lastIndex) yield* engine.install(meta.lastIndex, readAll(reader))
      yield* writerLock.withPermit(removeCopy(meta))
    }),

    /**
     * For `Application.copyForPeer`: makes a copy, which can be read until the caller's Scope closes.
     *
     * The copy is made in a fiber and a Scope of its own, and that Scope is closed in the background. When a
     * leader steps down, the fiber that runs Raft interrupts the caller and waits for it, and it must not end
     * up waiting for an engine that hangs.
     */
    copyForPeer: Effect.gen(function* () {
      // Wait until this node has applied what its own snapshot covers. It may still be installing that
      // snapshot. It has one, because a peer needs a copy only after the log has been compacted.
      yield* applier.appliedBeyond(node.state().snapshot!.lastIndex - 1)
      const closeInBackground = (scope: Scope.Closeable) =>
        Effect.sync(() => supervisor.runFork(Scope.close(scope, Exit.void)))
      const copyScope = yield* Effect.acquireRelease(Scope.fork(supervisor.scope), closeInBackground)
      const spoolFiber = yield* Effect.forkIn(Scope.provide(spoolExport, copyScope), copyScope)
      return yield* Fiber.join(spoolFiber)
    })
  }
}

/** An engine that does not report its size is assumed to have at least this much. */
const minAssumedBytes = 64 * 1024 * 1024

/**
 * Tracks the size of the engine's state, which decides how much log the node retains for peers that are
 * behind. The size is refreshed for each mark, and stored in the mark for the next start.
 *
 * An engine need not report its size, and a failure to do so is only logged.
 */
const trackSize = (engine: Pick<Engine, "sizeBytes">, bytesAtStart: number) => {
  /** The latest size that the engine has reported, or that a copy of its state had. */
  let ownFileBytes = bytesAtStart
  /**
   * Whether `ownFileBytes` is only a guess, because the engine has no `sizeBytes`, or its last call failed.
   */
  let isSizeUnknown = engine.sizeBytes === undefined

  /** Throws if the user's code has returned something other than a size. */
  const onSizeReported = (bytes: number): void => {
    if (typeof bytes !== "number" || !(bytes >= 0 && bytes <= Number.MAX_SAFE_INTEGER))
      throw new Error(`expected a number of bytes, but got the ${typeof bytes} ${String(bytes)}`)
    ownFileBytes = Math.ceil(bytes)
    isSizeUnknown = false
  }

  /** Warns about the first of a series of failures. An interruption is not a failure of the engine. */
  const onSizeFailed = (cause: Cause.Cause<unknown>): Effect.Effect<void> => {
    if (isSizeUnknown || Cause.hasInterruptsOnly(cause)) return Effect.void
    isSizeUnknown = true
    return Effect.logWarning(
      `The state machine's sizeBytes failed: ${describeError(Cause.squash(cause))}. Until it works again, this node may retain too little log for peers that are behind`
    )
  }

  return {
    bytes: () => ownFileBytes,
    /** Asks the engine for its size, if it reports one. It never fails. */
    refresh:
      engine.sizeBytes?.pipe(Effect.map(onSizeReported), Effect.catchCause(onSizeFailed)) ?? Effect.void,
    /** Records the size of a copy of the state that this node has made or received. */
    onCopy: (sizeBytes: number): void => {
      ownFileBytes = sizeBytes
    },
    /** For `Application.snapshotHints`. */
    hints: (): SnapshotHints => ({
      ownFileBytes: isSizeUnknown ? Math.max(ownFileBytes, minAssumedBytes) : ownFileBytes,
      isSizeUnknown
    })
  }
}
