/** Restores the replicas of a node from a snapshot. A state on disk is not decoded: its bytes are copied into its files. */
import type * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { SnapshotMeta } from "../../raft/model/Snapshot.ts"
import type { SnapshotStore } from "../../raft/ports/RaftStorage.ts"
import type { DiskState } from "../database/DiskState.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import type { Replicas } from "./Replicas.ts"

export const begin = (replicas: Replicas, disk: DiskState | undefined, meta: SnapshotMeta) => {
  const restoration = replicas.restore(meta)
  const last = meta.machines?.at(-1)
  return {
    ...restoration,
    neededBytes: () =>
      disk === undefined || last?.name !== disk.machine
        ? Infinity
        : (restoration.lastOffset() ?? Infinity) + last.sessionBytes + last.scheduleBytes,
    install: (reader, finish) => {
      const offset = restoration.lastOffset()
      // Without the offset the snapshot is incomplete, which `finish` reports.
      if (disk === undefined || offset === undefined || !replicas.replacesFiles(meta))
        return SnapshotRestorer.attempt(meta, () => finish(reader.sizeBytes))
      return disk.install(reader, offset, (switchFiles) =>
        SnapshotRestorer.attempt(meta, () => {
          switchFiles()
          finish(offset)
        })
      )
    }
  } satisfies SnapshotRestorer.SnapshotRestoration
}

/** Restores the newest snapshot of the store, which must reach at least to `index`. */
export const fromStore = (
  replicas: Replicas,
  disk: DiskState | undefined,
  snapshots: Pick<SnapshotStore, "reader">,
  index: LogIndex,
  onReplaced: (restored: SnapshotRestorer.Restored) => void = constVoid
): Effect.Effect<void, SnapshotRestorer.Failure> =>
  SnapshotRestorer.make((meta) => begin(replicas, disk, meta), snapshots).restore(index, onReplaced)
