/**
 * Encodes one captured state and makes it durable, for `SnapshotAttempts`. If that fails, the store keeps its
 * previous snapshot, and this file describes the failure to callers and in the node's status.
 */
import * as Effect from "effect/Effect"
import { messageOf } from "../../util/ErrorText.ts"
import * as LocalCause from "../../util/LocalCause.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import { SnapshotFailed } from "../errors/AdminErrors.ts"
import type { SnapshotStore, StorageError } from "../ports/RaftStorage.ts"
import { type CapturedSnapshot, LossyState } from "./CapturedSnapshot.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"

export interface Options {
  readonly store: Pick<SnapshotStore, "writer">
  readonly nowMillis: () => number
}

export type WriteError = StorageError | UnencodableState | LossyState

/**
 * Writes a snapshot, and returns its size in bytes once it is durable. The writer stays open until the Scope
 * closes.
 *
 * All snapshots share this one generator function. V8 keeps everything that a new `function*` closure
 * references until the next major collection, so with a closure for each snapshot, the written ones would
 * pile up in memory.
 */
export const write = Effect.fnUntraced(function* (snapshot: CapturedSnapshot, { nowMillis, store }: Options) {
  if (snapshot.check !== undefined) yield* snapshot.check
  const writer = yield* snapshot.writer ?? store.writer({ meta: snapshot.meta, purpose: "Take" })

  // The iterator encodes a chunk each time that it is asked for one.
  const chunks = yield* tryEncoding(() => snapshot.chunks[Symbol.iterator]())
  const encodeNext = tryEncoding(() => chunks.next())
  let writtenBytes = 0
  while (true) {
    const startMillis = nowMillis()
    const next = yield* encodeNext
    if (next.done === true) break
    const encodingMillis = nowMillis() - startMillis
    yield* writer.write(next.value)
    writtenBytes += next.value.byteLength
    // Encoding blocks the event loop, so let other fibers run, and for longer if it was slow.
    yield* TimeSlice.restAfter(encodingMillis)
  }

  yield* writer.commit
  return writtenBytes
})

/**
 * Runs a step of the state machine's encoder, and turns an exception into a typed error. A defect would stop
 * every node, and then nobody could propose a command that repairs the state.
 */
const tryEncoding = <A>(step: () => A): Effect.Effect<A, UnencodableState> =>
  Effect.try({ try: step, catch: (cause) => new UnencodableState(undefined, { cause }) })

/**
 * The state machine threw while encoding its state. Every node has the same state, and so the same problem.
 */
class UnencodableState extends Error {
  readonly _tag = "UnencodableState"

  override get message() {
    return (
      `the state does not match its schema: ${messageOf(this.cause)}. Propose a command that repairs the state. ` +
      "If no command can, add one in a new version of the state machine. That version must not define `migrate` " +
      "or `state`, because either needs a copy of the state, which would fail in the same way"
    )
  }
}

/** The error for an operator who has requested the snapshot. */
export const toSnapshotFailed = (error: WriteError): SnapshotFailed => {
  const isInvalid = error instanceof UnencodableState || error instanceof LossyState
  const kind = isInvalid ? "InvalidState" : "Storage"
  return LocalCause.attach(new SnapshotFailed({ kind, detail: error.message }), error)
}

/**
 * The text for the node's status. It leaves out the details of an encoding error, which may quote the state.
 */
export const toStatusText = (error: WriteError): string => {
  const reason = error instanceof UnencodableState ? "the state does not match its schema" : error.message
  return `${FailedSnapshots.consequence.Take}: ${reason}`
}
