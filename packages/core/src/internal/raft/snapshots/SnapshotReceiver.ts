/**
 * Receives a leader's snapshot and writes it to disk.
 *
 * Chunks may arrive out of order, twice, or not at all. The expected chunk is written immediately, a few
 * later ones are kept in memory, and the leader is told the next offset after each. If a transfer is
 * interrupted, it continues from what is on disk when the same snapshot is sent again. When the whole
 * snapshot is durable, the actor is notified. Nothing depends on a snapshot before that, so the node keeps
 * running if the write fails (see FailedSnapshots).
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

/** How many chunks are kept until the ones before them arrive. A leader has at most this many in flight. */
const maxHeldChunks = 16

interface Transfer {
  /**
   * The metadata from the first chunk, which is what is on disk. A later chunk with the same id cannot change
   * it.
   */
  readonly snapshot: Chunk["snapshot"]
  readonly sizeBytes: number
  readonly writer: SnapshotWriter
  readonly scope: Scope.Closeable
  /** Chunks that arrived too early. */
  held: ReadonlyArray<Chunk>
}

type Chunk = KeepSnapshotChunk["chunk"]

export const make = (options: {
  readonly store: SnapshotStore
  readonly onReceived: (event: SnapshotReceived) => void
  /** Called with all bytes of a snapshot, in order, before they are written. */
  readonly onArrival: (chunk: ReceivedChunk) => Effect.Effect<void>
  /** Sends the next offset to the leader. */
  readonly onProgress: (leader: NodeId, snapshotId: string, offset: number) => void
}) =>
  Effect.gen(function* () {
    const inbox = yield* Queue.dropping<KeepSnapshotChunk>(maxWaitingChunks)
    const failures = FailedSnapshots.make("Receive")
    let current: Transfer | undefined
    /** After a failure all chunks are dropped for a while. The leader sends them again. */
    let isPausing = false

    const close = Effect.suspend(() => {
      const ended = current
      current = undefined
      return ended === undefined ? Effect.void : Scope.close(ended.scope, Exit.void)
    })

    const open = Effect.fnUntraced(function* ({ sizeBytes, snapshot }: Chunk) {
      if (current?.snapshot.id === snapshot.id) return current
      yield* close
      const scope = yield* Scope.fork(yield* Effect.scope)
      const opening = options.store.writer({ meta: snapshot, purpose: "Receive", resume: true })
      const writer = yield* Effect.onError(Scope.provide(opening, scope), (cause) =>
        Scope.close(scope, Exit.failCause(cause))
      )
      current = { snapshot, sizeBytes, writer, scope, held: [] }
      return current
    })

    /** Writes the bytes of `chunk` that follow what is already written, if there are any. */
    const writeRest = (writer: SnapshotWriter, { data, offset, snapshot }: Chunk) =>
      Effect.suspend(() => {
        const written = writer.offset() - offset
        if (written < 0 || written >= data.byteLength) return Effect.void
        const rest = data.subarray(written)
        const arrival = options.onArrival({ snapshot, offset: offset + written, data: rest })
        return Effect.andThen(arrival, () => writer.write(rest))
      })

    const keep = Effect.fnUntraced(function* ({ from, chunk }: KeepSnapshotChunk) {
      const transfer = yield* open(chunk)
      // A chunk with a different total size is invalid, and must not complete the snapshot too early.
      if (chunk.sizeBytes !== transfer.sizeBytes) return
      const { writer } = transfer
      const chunks = [...transfer.held, chunk].sort((one, other) => one.offset - other.offset)
      for (const next of chunks) yield* writeRest(writer, next)
      transfer.held = chunks.filter(({ offset }) => offset > writer.offset()).slice(0, maxHeldChunks)
      if (writer.offset() < chunk.sizeBytes) {
        options.onProgress(from, chunk.snapshot.id, writer.offset())
        return
      }
      yield* writer.commit
      yield* close
      failures.onSuccess()
      options.onReceived({ _tag: "SnapshotReceived", from, snapshot: transfer.snapshot })
    })

    const pause = Effect.fnUntraced(function* (error: StorageError) {
      isPausing = true
      yield* close
      yield* Queue.clear(inbox)
      yield* failures.onFailure(error)
      isPausing = false
    })

    return {
      keep: (chunk: KeepSnapshotChunk) => {
        if (!isPausing) Queue.offerUnsafe(inbox, chunk)
      },
      run: Effect.forever(
        Effect.flatMap(Queue.take(inbox), (chunk) => Effect.catch(keep(chunk), pause)),
        { disableYield: true }
      )
    }
  })
