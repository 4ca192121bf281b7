/**
 * The replicas of a node that may have a database. A state in files is not encoded or decoded: a commit
 * stores its position, and a restore copies its bytes into the files.
 */
import * as Bytes from "effect/Bytes"
import type * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import { readMeta, type SnapshotMeta, withoutTables } from "../model/SnapshotMeta.ts"
import type { SnapshotStore } from "../../raft/ports/RaftStorage.ts"
import type { DatabaseFiles } from "./DatabaseFiles.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import { Replicas, type ReplicasSnapshot } from "../replica/Replicas.ts"
import type { Machine } from "../definition/Machine.ts"
import * as DatabaseReplica from "./DatabaseReplica.ts"
import type { Position } from "./DatabasePosition.ts"
import type * as Snapshot from "../../raft/model/Snapshot.ts"

/** The machine that has `databasePort` continues with the `open` files, if there are any. */
export const make = (
  machines: ReadonlyArray<Machine>,
  open?: DatabaseReplica.OpenFiles,
  makeReplica = DatabaseReplica.make
): Replicas => new Replicas(machines, (machine) => makeReplica(machine, machine.databasePort && open))

export const findInFiles = ({ all }: Replicas) => all.find(({ isInFiles }) => isInFiles)

export type Describe = (snapshot: Omit<ReplicasSnapshot, "chunks">) => SnapshotMeta

/**
 * What the files store with a commit after the last entry; `undefined` while their machine has had no entry.
 */
export const position = (replicas: Replicas, describe: Describe): Position | undefined => {
  const replica = replicas.all.at(-1)!
  if (replica.lifecycle() === "Absent") return undefined
  const { chunks, section } = replica.snapshot()
  const meta = describe({ clock: replicas.clock, machines: [section], removed: [] })
  return { meta, tables: Bytes.concat(Array.from(chunks)) }
}

/**
 * A snapshot for the node's own store. It leaves the section of a machine in files empty, because the files
 * have it.
 */
export const snapshotWithoutFiles = (replicas: Replicas): ReplicasSnapshot =>
  replicas.snapshot((replica) => {
    const part = replica.snapshot()
    return replica.isInFiles ? { section: withoutTables(part.section), chunks: [] } : part
  })

export const restore = (
  replicas: Replicas,
  disk: DatabaseFiles | undefined,
  ofRaft: Snapshot.SnapshotMeta
) => {
  const meta = readMeta(ofRaft)
  const restoration = replicas.restore(meta)
  const last = meta.machines?.at(-1)
  const hasFiles = disk !== undefined && last?.name === disk.machine
  return {
    ...restoration,
    neededBytes: () =>
      hasFiles ? (restoration.lastOffset() ?? Infinity) + last.sessionBytes + last.scheduleBytes : Infinity,
    install: (reader, finish) => {
      const offset = restoration.lastOffset()
      // Without the offset the snapshot is incomplete, which `finish` reports.
      if (!hasFiles || offset === undefined || meta.lastIndex <= findInFiles(replicas)!.openedIndex)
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
export const restoreFromStore = (
  replicas: Replicas,
  disk: DatabaseFiles | undefined,
  snapshots: Pick<SnapshotStore, "reader">,
  index: LogIndex,
  onReplaced: (restored: SnapshotRestorer.Restored) => void = constVoid
): Effect.Effect<void, SnapshotRestorer.Failure> =>
  SnapshotRestorer.make((meta) => restore(replicas, disk, meta), snapshots).restore(index, onReplaced)
