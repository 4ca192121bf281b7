/** Captures the state machines of a node: for its own store, for a follower, and for a backup. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Application } from "../../raft/Application.ts"
import type { StorageError } from "../../raft/ports/RaftStorage.ts"
import * as DiskSnapshots from "./DiskSnapshots.ts"
import { completeMeta, type ReplicasSnapshot } from "../replica/Replicas.ts"
import * as Snapshotter from "../../raft/snapshots/Snapshotter.ts"
import type { Host } from "./Host.ts"

export interface MachineSnapshots extends Required<Pick<Application, "snapshot" | "snapshotHints">> {
  /** The applied state, or a later one, for a backup. */
  readonly backup: Effect.Effect<Snapshotter.SnapshotStream, StorageError, Scope.Scope>
  /** Commits and copies of the state on disk; absent if all states are in memory. */
  readonly onDisk: DiskSnapshots.DiskSnapshots | undefined
  /** The size of the newest snapshot, with the current size of a state on disk. */
  readonly sizeBytes: () => number
}

export const make = Effect.fnUntraced(function* (node: Host) {
  const { applier, disk, owner, replicas } = node
  const describe = (taken: Omit<ReplicasSnapshot, "chunks">) =>
    completeMeta(
      Snapshotter.makeMeta(owner.nodeId, node.randomNumber(), node.state().configurations, taken.clock),
      taken
    )
  const onDisk = disk && DiskSnapshots.make(node, disk, applier, describe)
  if (onDisk !== undefined) yield* node.supervisor.fork("committer", onDisk.run)

  const backupOfMemory = Effect.sync(() => {
    const taken = replicas.snapshot()
    return Snapshotter.toStream({ meta: describe(taken), chunks: taken.chunks })
  })
  const snapshots: MachineSnapshots = {
    snapshot: (ofRaft) => {
      const taken = replicas.snapshotWithoutDisk()
      const meta = completeMeta(ofRaft, taken)
      return { meta, chunks: taken.chunks, writer: onDisk?.writer(meta) }
    },
    snapshotHints: () => ({
      isLogHeld: onDisk?.isLogHeld(),
      // A binary without the old code or engine starts only from a later snapshot.
      dueIndex: replicas.lastChangeIndex(),
      onDiskBytes: disk?.files.sizeBytes()
    }),
    backup: onDisk?.backup ?? backupOfMemory,
    onDisk,
    sizeBytes: () => node.snapshotBytes() + (disk?.files.sizeBytes() ?? 0)
  }
  return snapshots
})
