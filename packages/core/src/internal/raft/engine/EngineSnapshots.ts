/**
 * Snapshots for a node with an `OnDiskStateMachine`. The node's own snapshots are _marks_: they hold no data,
 * and only record how far the engine has flushed. So compaction copies nothing.
 *
 * A follower that needs compacted entries gets an export. A transfer must know the size in advance and be
 * able to rewind to any offset, and a stream allows neither. So the leader writes the export into a spool
 * file. The follower stores it as an ordinary snapshot, until a mark replaces it.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import type { SnapshotReader, SnapshotWriter, StorageError } from "../ports/RaftStorage.ts"
import type { Raft } from "../Raft.ts"
import { chunkBytes } from "../snapshots/SnapshotRestorer.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import type { Engine } from "./Engine.ts"
import { toIoFailed } from "./Position.ts"
import { describeError } from "../../util/ErrorText.ts"

/** Writes a stream of chunks of any size. */
export const writeAll = <E, R>(write: SnapshotWriter["write"], bytes: Stream.Stream<Uint8Array, E, R>) =>
  Stream.runForEach(bytes, (chunk) =>
    chunk instanceof Uint8Array
      ? Effect.forEach(offsetsIn(chunk.byteLength), (at) => write(chunk.subarray(at, at + chunkBytes)), {
          discard: true
        })
      : Effect.fail(toIoFailed("export", `expected a stream of Uint8Array, but got a ${typeof chunk}`))
  )

const offsetsIn = (sizeBytes: number): ReadonlyArray<number> =>
  Array.from({ length: Math.ceil(sizeBytes / chunkBytes) }, (_, at) => at * chunkBytes)

/** Copies each chunk, because a store's bytes must not be modified. */
const readAll = ({ read, sizeBytes }: SnapshotReader): Stream.Stream<Uint8Array, StorageError> =>
  Stream.mapEffect(Stream.fromIterable(offsetsIn(sizeBytes), { chunkSize: 1 }), (offset) =>
    Effect.map(read(offset, chunkBytes), (bytes) => new Uint8Array(bytes))
  )

/** An engine that does not report its size is assumed to have at least this much. */
const assumedBytes = 64 * 1024 * 1024

export const make = ({ applier, node }: Raft, engine: Engine) => {
  const { supervisor } = node
  const { snapshots } = node.store
  /** The store has only one writer for a node's own snapshots. */
  const writing = Semaphore.makeUnsafe(1)

  /** The engine's size, or else that of its last copy. Each mark stores it for the next start. */
  let ownFileBytes = node.state().snapshot?.ownFileBytes ?? 0
  let isSizeUnknown = engine.sizeBytes === undefined
  const measure =
    engine.sizeBytes?.pipe(
      Effect.map((bytes) => {
        if (typeof bytes !== "number" || !(bytes >= 0 && bytes <= Number.MAX_SAFE_INTEGER))
          throw new Error(`expected a number of bytes, but got the ${typeof bytes} ${String(bytes)}`)
        ownFileBytes = Math.ceil(bytes)
        isSizeUnknown = false
      }),
      Effect.catchCause((cause) => {
        if (isSizeUnknown || Cause.hasInterruptsOnly(cause)) return Effect.void
        isSizeUnknown = true
        return Effect.logWarning(
          `The state machine's sizeBytes failed: ${describeError(Cause.squash(cause))}. Until it works again, this node may retain too little log for peers that are behind`
        )
      })
    ) ?? Effect.void

  const toMark = ({ isExport: _, ...meta }: SnapshotMeta): SnapshotMeta => ({
    ...meta,
    id: `${node.owner.nodeId}-${meta.lastIndex}-mark`,
    ownFileBytes
  })
  const openMark = (meta: SnapshotMeta) =>
    engine.flush.pipe(
      Effect.andThen(measure),
      Effect.andThen(() => snapshots.writer({ meta: toMark(meta), purpose: "Take" }))
    )
  const writeMark = (meta: SnapshotMeta) =>
    Effect.scoped(Effect.flatMap(openMark(meta), ({ commit }) => commit))

  /** A leftover copy is harmless: it only takes up space until the next mark replaces it. */
  const removeCopy = (meta: SnapshotMeta) =>
    Effect.catch(writeMark(meta), ({ message }) =>
      Effect.logWarning(
        `A copy of the state will remain in the directory until the next snapshot: ${message}`
      )
    )

  const describeState = (): SnapshotMeta => {
    const { configurations, log, snapshot } = node.state()
    const index = engine.index()
    const last =
      index === snapshot?.lastIndex
        ? { index, term: snapshot.lastTerm, timestampMillis: snapshot.lastTimestampMillis }
        : RaftLog.entryAt(log, index)
    const meta = Snapshotter.makeMeta(node.owner.nodeId, node.randomNumber(), configurations, last)
    return { ...meta, isExport: true }
  }

  const spool = Effect.gen(function* () {
    const exporting = yield* Scope.fork(yield* Effect.scope)
    const { bytes, description: meta } = yield* Scope.provide(engine.export(describeState), exporting)
    const reader = yield* snapshots.spool(meta, (write) =>
      writeAll(write, bytes).pipe(
        Scope.use(exporting),
        Effect.catchDefect((defect) => Effect.fail(toIoFailed("export", defect)))
      )
    )
    ownFileBytes = reader.sizeBytes
    return reader
  })

  return {
    /** For `Application.snapshotHints`. */
    hints: (): Snapshotter.SnapshotHints => ({
      ownFileBytes: isSizeUnknown ? Math.max(ownFileBytes, assumedBytes) : ownFileBytes,
      isSizeUnknown
    }),

    /** For `Application.snapshot`. */
    mark: (meta: SnapshotMeta): Snapshotter.CapturedSnapshot => ({
      meta: toMark(meta),
      chunks: [],
      writer: Effect.andThen(
        Effect.acquireRelease(writing.take(1), () => writing.release(1), { interruptible: true }),
        openMark(meta)
      )
    }),

    /** Installs a stored copy, unless the engine already has that state, and then removes the copy. */
    install: Effect.fnUntraced(function* (reader: SnapshotReader) {
      const { meta } = reader
      if (meta.ownFileBytes !== undefined) return
      ownFileBytes = reader.sizeBytes
      if (engine.index() < meta.lastIndex) yield* engine.install(meta.lastIndex, readAll(reader))
      yield* writing.withPermit(removeCopy(meta))
    }),

    /**
     * For `Application.copyForPeer`. Cleanup runs in the background, because the actor must not wait for a
     * hung engine.
     */
    copyForPeer: Effect.gen(function* () {
      yield* applier.appliedBeyond(node.state().snapshot!.lastIndex - 1)
      const scope = yield* Effect.acquireRelease(Scope.fork(supervisor.scope), (own) =>
        Effect.sync(() => supervisor.runFork(Scope.close(own, Exit.void)))
      )
      const spooling = yield* Effect.forkIn(Scope.provide(spool, scope), scope)
      return yield* Fiber.join(spooling)
    })
  }
}
