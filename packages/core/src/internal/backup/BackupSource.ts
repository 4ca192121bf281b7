/**
 * What a backup is made from.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { MachineSnapshot, SnapshotMeta } from "../model/Snapshot.ts"
import * as TimeSlice from "../model/TimeSlice.ts"
import type { StorageError } from "../ports/RaftStorage.ts"

/** A snapshot that later commands do not change. The pieces can be read once, while the Scope that made it is open. */
export interface BackupSource {
  readonly meta: SnapshotMeta
  readonly pieces: Stream.Stream<Uint8Array, StorageError>
}

/** One piece at a time, because all of them together are as large as the state, and take long to encode. */
export const fromMemory = ({ meta, pieces }: MachineSnapshot): BackupSource => ({
  meta,
  pieces: Stream.transformPull(Stream.fromIterable(pieces, { chunkSize: 1 }), (pull) =>
    Effect.succeed(
      Effect.flatMap(Effect.timed(pull), ([took, piece]) =>
        Effect.as(TimeSlice.restAfter(Duration.toMillis(took)), piece)
      )
    )
  )
})
