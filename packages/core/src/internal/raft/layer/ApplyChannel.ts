/**
 * The `applyCh` of the `Raft` service: an `Application` that applies nothing itself, and hands each committed entry and each
 * restored snapshot to the user's service.
 *
 * The queue has no buffer, and the applier waits until each message is taken. So for the rest of the node, an entry is applied when
 * the service has read it, and a service that does not read meets the same limits as a slow state machine.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Queue from "effect/Queue"
import { fromReason, type RaftError } from "../errors/RaftError.ts"
import type { NodeStopped } from "../errors/Stops.ts"
import type { Application } from "../Application.ts"
import type { EntryId, LogEntry } from "../model/LogEntry.ts"
import type { SnapshotReader } from "../ports/RaftStorage.ts"
import { chunkBytes } from "../snapshots/SnapshotRestorer.ts"

/**
 * What `applyCh` delivers. The bytes are your own copy.
 *
 * - `Command`: what some node has passed to `start`.
 * - `Internal`: an entry of Raft's own, which is the first entry of a new leader or a change of the members. It changes no state,
 *   but it counts as applied: `readIndex` may return its index, and it may have replaced your command.
 * - `Snapshot`: what some node has passed to `snapshot`. Replace your whole state with it. It stands for all indexes up to
 *   `index`, which are not delivered. `term` is that of the entry at `index`.
 *
 * @category models
 * @since 0.1.0
 */
export type ApplyMsg =
  | (EntryId & { readonly _tag: "Command"; readonly command: Uint8Array })
  | (EntryId & { readonly _tag: "Internal" })
  | (EntryId & { readonly _tag: "Snapshot"; readonly snapshot: Uint8Array })

export const make = Effect.gen(function* () {
  const queue = yield* Queue.bounded<ApplyMsg, RaftError<NodeStopped>>(0)
  /** The entries of the applier's current batch. */
  const batch: Array<LogEntry> = []
  let offeredIndex = 0

  const deliver = (message: ApplyMsg): Effect.Effect<void> => {
    offeredIndex = message.index
    // The offer fails when the node stops, which is about to interrupt the applier.
    return Effect.flatMap(Queue.offer(queue, message), (isTaken) => (isTaken ? Effect.void : Effect.never))
  }
  const deliverBatch = () =>
    Effect.forEach(batch.splice(0), (entry) => deliver(toMessage(entry)), { discard: true })

  const application: Application = {
    apply: (entry) => void batch.push(entry),
    withBatch: (applyBatch) => Effect.flatMap(applyBatch, deliverBatch),
    // The service gets a snapshot in one piece, so nothing is kept of one that still arrives.
    restore: ({ lastIndex: index, lastTerm: term }) => ({
      neededBytes: () => 0,
      add: constVoid,
      finish: constVoid,
      install: (reader, finish) =>
        Effect.flatMap(readAll(reader), (snapshot) => {
          finish(snapshot.byteLength)
          return deliver({ _tag: "Snapshot", index, term, snapshot })
        })
    }),
    onStop: (reason) => void Queue.failCauseUnsafe(queue, Cause.fail(fromReason<NodeStopped>(reason)))
  }

  return {
    queue,
    application,
    /**
     * The highest index that the service may have applied. It is computed from the messages that still wait, because a reader can
     * go on before the applier learns that its message was taken.
     */
    deliveredIndex: (): number =>
      offeredIndex - Queue.sizeUnsafe(queue) - (queue.state._tag === "Done" ? 0 : queue.state.offers.size)
  }
})

/** The payload is a view of the log, which the service must neither change nor keep in memory. */
const toMessage = ({ index, kind, payload, term }: LogEntry): ApplyMsg =>
  kind === "Command"
    ? { _tag: "Command", index, term, command: new Uint8Array(payload) }
    : { _tag: "Internal", index, term }

const readAll = Effect.fnUntraced(function* ({ read, sizeBytes }: SnapshotReader) {
  const bytes = new Uint8Array(sizeBytes)
  for (let offset = 0; offset < sizeBytes; offset += chunkBytes)
    bytes.set(yield* read(offset, chunkBytes), offset)
  return bytes
})
