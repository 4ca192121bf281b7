/**
 * The `applyCh` of the `Raft` service: an `Application` that applies nothing itself, and hands each committed
 * entry and each restored snapshot to the user's code, which this file calls the _service_. When the node
 * stops, the queue fails with the reason.
 *
 * The queue has no buffer, and the node's applier fiber waits until each message is taken. So for the rest of
 * the node, an entry is applied when the service has read it, and a service that stops reading hits the same
 * limits as a slow state machine.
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
 * - `Command`: the bytes that some node passed to `start`.
 * - `Internal`: one of Raft's own entries, either a new leader's first entry or a membership change. It
 *   changes no state, but it counts as applied: `readIndex` may return its index, and it may have replaced
 *   your command.
 * - `Snapshot`: the bytes that some node passed to `snapshot`. Replace your whole state with them. The
 *   snapshot covers all entries up to `index`, so those are not delivered. `term` is the term of the entry at
 *   `index`.
 *
 * @since 0.1.0
 * @category models
 */
export type ApplyMsg =
  | (EntryId & { readonly _tag: "Command"; readonly command: Uint8Array })
  | (EntryId & { readonly _tag: "Internal" })
  | (EntryId & { readonly _tag: "Snapshot"; readonly snapshot: Uint8Array })

export const make = Effect.gen(function* () {
  const queue = yield* Queue.bounded<ApplyMsg, RaftError<NodeStopped>>(0)
  /**
   * The entries of the applier's current batch. `apply` is synchronous and cannot wait for the service, so it
   * only collects them here. They are delivered when the batch ends.
   */
  const batch: Array<LogEntry> = []
  /** The index of the last message that was offered, whether or not the service has taken it. */
  let offeredIndex = 0

  const deliver = (message: ApplyMsg): Effect.Effect<void> => {
    offeredIndex = message.index
    // The queue refuses a message only if the node is stopping. The entry must then not count as applied, so
    // the applier waits here until it is interrupted.
    return Effect.flatMap(Queue.offer(queue, message), (isTaken) => (isTaken ? Effect.void : Effect.never))
  }
  const deliverBatch = () =>
    Effect.forEach(batch.splice(0), (entry) => deliver(toMessage(entry)), { discard: true })

  const application: Application = {
    apply: (entry) => {
      batch.push(entry)
    },
    withBatch: (applyBatch) => Effect.tap(applyBatch, deliverBatch),
    // The service gets a snapshot in one piece. So `add` ignores the chunks as they arrive, and `install`
    // reads the whole snapshot from the node's store.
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
    onStop: (reason) => {
      Queue.failCauseUnsafe(queue, Cause.fail(fromReason<NodeStopped>(reason)))
    }
  }

  /**
   * The highest index that the service may have applied: `offeredIndex`, minus the messages that it has not
   * taken yet.
   *
   * It would be too late to record this index after the offer has returned, because the service can take a
   * message and call `snapshot` with its index before the applier runs again.
   */
  const deliveredIndex = (): number => {
    const suspendedOffers = queue.state._tag === "Done" ? 0 : queue.state.offers.size
    return offeredIndex - Queue.sizeUnsafe(queue) - suspendedOffers
  }

  return { queue, application, deliveredIndex }
})

/**
 * Copies the payload, because it is a view into the log, which the service must neither modify nor retain.
 */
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
