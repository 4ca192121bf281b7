/**
 * What a backup is made from.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { MachineSnapshot, SnapshotMeta } from "../model/Snapshot.ts"
import * as TimeSlice from "../model/TimeSlice.ts"
import type { StorageError } from "../ports/RaftStorage.ts"

/** A snapshot that later commands do not change. The chunks can be read once, while the Scope that made it is open. */
export interface BackupSource {
  readonly meta: SnapshotMeta
  readonly chunks: Stream.Stream<Uint8Array, StorageError>
}

/** One chunk at a time, because all of them together are as large as the state, and take long to encode. */
export const fromMemory = ({ meta, chunks }: MachineSnapshot): BackupSource => ({
  meta,
  chunks: Stream.transformPull(Stream.fromIterable(chunks, { chunkSize: 1 }), (pull) =>
    Effect.succeed(
      Effect.flatMap(Effect.timed(pull), ([took, chunk]) =>
        Effect.as(TimeSlice.restAfter(Duration.toMillis(took)), chunk)
      )
    )
  )
})
