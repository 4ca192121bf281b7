/** Reads a captured state without storing it, as a backup does. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { MachineSnapshot, SnapshotMeta } from "../model/Snapshot.ts"
import type { StorageError } from "../ports/RaftStorage.ts"

/** A snapshot whose chunks can be read once, while the Scope that made it is open. */
export interface SnapshotStream {
  readonly meta: SnapshotMeta
  readonly chunks: Stream.Stream<Uint8Array, StorageError>
}

/**
 * Streams a snapshot. It encodes one chunk at a time, because all chunks together are as large as the state,
 * and slow to encode.
 */
export const make = ({ chunks, meta }: MachineSnapshot): SnapshotStream => {
  const encoded = Stream.fromIterable(chunks, { chunkSize: 1 })
  return { meta, chunks: Stream.transformPull(encoded, (pull) => Effect.succeed(encodeAndRest(pull))) }
}

/** Encodes a chunk, and then lets other fibers run, for longer if the encoding was slow. */
const encodeAndRest = <A, E>(encode: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.flatMap(Effect.timed(encode), ([encodingTime, chunk]) =>
    Effect.as(TimeSlice.restAfter(Duration.toMillis(encodingTime)), chunk)
  )
