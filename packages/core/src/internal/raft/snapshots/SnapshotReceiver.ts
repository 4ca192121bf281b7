/**
 * Writes a leader's snapshot to disk, in a fiber of its own. The actor passes it each chunk of a snapshot
 * that this node needs, and is notified when the whole snapshot is durable.
 *
 * Chunks may arrive out of order, twice, or not at all. The next expected chunk is written immediately, and a
 * few later ones are held in memory until the gap before them is filled. After each chunk but the last, the
 * leader is told which offset is needed next. If a transfer is interrupted and the same snapshot is sent
 * again, it continues from what is on disk.
 *
 * Nothing depends on a snapshot until it is durable, so the node keeps running if a write fails. It drops all
 * chunks during a backoff (see `FailedSnapshots`), and the leader sends them again.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import type { SnapshotStore, SnapshotWriter, StorageError } from "../ports/RaftStorage.ts"
import type { KeepSnapshotChunk } from "../consensus/Action.ts"
import type { SnapshotReceived } from "../consensus/Event.ts"
import type { NodeId } from "../model/NodeId.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"
import type { ReceivedChunk } from "./SnapshotRestorer.ts"

/** How many chunks may wait to be written. Any more are dropped, and the leader resends them. */
const maxWaitingChunks = 32

/**
 * How many chunks are held until the ones before them arrive. A leader has at most this many in flight (see
 * `SnapshotWindow`).
 */
const maxHeldChunks = 16

/** The snapshot that is being received. */
interface Transfer {
  /**
   * The metadata from the first chunk. It is what the store has on disk, so it is also what we report to the
   * actor, even if a later chunk has the same id with different metadata.
   */
  readonly snapshot: Chunk["snapshot"]
  readonly sizeBytes: number
  readonly writer: SnapshotWriter
  /** Closing it closes `writer`. */
  readonly scope: Scope.Closeable
  /** Chunks that begin beyond what has been written, sorted by offset. */
  held: ReadonlyArray<Chunk>
}

type Chunk = KeepSnapshotChunk["chunk"]

export const make = (options: {
  readonly store: SnapshotStore
  /** Called when a whole snapshot is durable. */
  readonly onReceived: (event: SnapshotReceived) => void
  /**
   * Called with each new part of a snapshot, in order, before it is written. A resumed transfer skips what is
   * already on disk.
   */
  readonly onArrival: (chunk: ReceivedChunk) => Effect.Effect<void>
  /** Tells the leader the offset of the next byte that this node needs. */
  readonly onProgress: (leader: NodeId, snapshotId: string, offset: number) => void
}) =>
  Effect.gen(function* () {
    const inbox = yield* Queue.dropping<KeepSnapshotChunk>(maxWaitingChunks)
    const failures = FailedSnapshots.make("Receive")
    /**
     * The transfer in progress. It ends when it is complete or fails, or when a chunk of another snapshot
     * arrives.
     */
    let current: Transfer | undefined
    /** True during the backoff after a failure, in which all chunks are dropped. */
    let isBackingOff = false

    const closeTransfer = Effect.suspend(() => {
      const ended = current
      current = undefined
      return ended === undefined ? Effect.void : Scope.close(ended.scope, Exit.void)
    })

    /**
     * Returns the transfer of this chunk's snapshot. If that is not the current one, it replaces the current
     * one.
     */
    const transferFor = Effect.fnUntraced(function* ({ sizeBytes, snapshot }: Chunk) {
      if (current?.snapshot.id === snapshot.id) return current
      yield* closeTransfer
      const scope = yield* Scope.fork(yield* Effect.scope)
      const openWriter = options.store.writer({ meta: snapshot, purpose: "Receive", resume: true })
      const writer = yield* Effect.onError(Scope.provide(openWriter, scope), (cause) =>
        Scope.close(scope, Exit.failCause(cause))
      )
      current = { snapshot, sizeBytes, writer, scope, held: [] }
      return current
    })

    /**
     * Writes the part of a chunk that continues what has been written. Does nothing if there is a gap before
     * the chunk, or if all of it has been written already.
     */
    const writeNewBytes = (writer: SnapshotWriter, { data, offset, snapshot }: Chunk) =>
      Effect.suspend(() => {
        const overlapBytes = writer.offset() - offset
        if (overlapBytes < 0 || overlapBytes >= data.byteLength) return Effect.void
        const newBytes = data.subarray(overlapBytes)
        const reportArrival = options.onArrival({ snapshot, offset: offset + overlapBytes, data: newBytes })
        return Effect.andThen(reportArrival, () => writer.write(newBytes))
      })

    /**
     * Writes or holds a chunk, and writes the held chunks that follow it. Commits the snapshot if it is then
     * complete.
     */
    const receiveChunk = Effect.fnUntraced(function* ({ from, chunk }: KeepSnapshotChunk) {
      const transfer = yield* transferFor(chunk)
      // A chunk with a different total size is invalid, and must not complete the snapshot too early.
      if (chunk.sizeBytes !== transfer.sizeBytes) return
      const { writer } = transfer
      const chunks = [...transfer.held, chunk].sort((one, other) => one.offset - other.offset)
      for (const next of chunks) yield* writeNewBytes(writer, next)
      transfer.held = chunks.filter(({ offset }) => offset > writer.offset()).slice(0, maxHeldChunks)
      if (writer.offset() < chunk.sizeBytes) {
        options.onProgress(from, chunk.snapshot.id, writer.offset())
        return
      }
      // The snapshot must be durable before the actor hears of it, because the actor then drops the log that
      // it replaces.
      yield* writer.commit
      yield* closeTransfer
      failures.onSuccess()
      options.onReceived({ _tag: "SnapshotReceived", from, snapshot: transfer.snapshot })
    })

    const backOff = Effect.fnUntraced(function* (error: StorageError) {
      isBackingOff = true
      yield* closeTransfer
      yield* Queue.clear(inbox)
      yield* failures.onFailure(error)
      isBackingOff = false
    })

    return {
      /** Queues a chunk for `run`, or drops it if the queue is full or a backoff is in progress. */
      keep: (chunk: KeepSnapshotChunk) => {
        if (!isBackingOff) Queue.offerUnsafe(inbox, chunk)
      },
      /** The fiber that writes the queued chunks. */
      run: Effect.forever(
        Effect.flatMap(Queue.take(inbox), (chunk) => Effect.catch(receiveChunk(chunk), backOff)),
        { disableYield: true }
      )
    }
  })
