/**
 * The simulated disks of a cluster. On request they lose unacknowledged writes, hang, fail or become slow.
 *
 * One object holds the disks of all nodes and outlives the nodes. `MemoryDisk` is the simple implementation,
 * with batches in memory. Another store can implement this interface to be tested under the same faults:
 * `@effect-raft/storage-file/SimulatedFiles` does it for the write-ahead log. An implementation may wait only
 * for fibers and the `Clock`.
 */
import type * as Duration from "effect/Duration"
import type * as Effect from "effect/Effect"
import type { RaftStorage, RecoveredState, StoreOwner } from "@effect-raft/core/RaftStorage"

/**
 * What happens to unacknowledged writes in a crash. A batch or a snapshot commit is either lost or kept as a
 * whole, and so is the uncommitted part of a snapshot. A file-based store may also keep some of the bytes
 * after a power failure, and must handle them.
 *
 * @since 0.1.0
 * @category models
 */
export type Fate = "Lost" | "Kept"

/**
 * The simulated disks of all nodes of a cluster. Implement it to test your own storage under faults. It may
 * wait only for fibers and the `Clock`.
 *
 * @since 0.1.0
 * @category models
 */
export interface FaultyDisk {
  readonly storage: RaftStorage["Service"]
  /**
   * Crashes a node's host. The store is closed, and writes in progress fail. `fate` decides whether they and
   * unfinished snapshots are kept; the default "Lost" is a power failure. The disk's settings are kept.
   */
  readonly crash: (owner: StoreOwner, fate?: Fate) => Effect.Effect<void>
  /** Replaces the disk with an empty one, which implies a crash. */
  readonly wipe: (owner: StoreOwner) => Effect.Effect<void>
  /** Sets how long each write and each snapshot commit takes from now on. Default: 0. */
  readonly setWriteLatency: (owner: StoreOwner, latency: Duration.Input) => Effect.Effect<void>
  /** Writes and snapshot commits do not return until `release` or a crash. */
  readonly hang: (owner: StoreOwner) => Effect.Effect<void>
  readonly release: (owner: StoreOwner) => Effect.Effect<void>
  /** Removes all faults: a hang, a latency, a pending failure. */
  readonly repair: (owner: StoreOwner) => Effect.Effect<void>
  /**
   * An upcoming operation, no later than the next write or commit, fails with `IoFailed`. `fate` decides
   * whether its data is kept. Default: "Lost".
   */
  readonly failNextWrite: (owner: StoreOwner, fate?: Fate) => Effect.Effect<void>
  /** The state that the node would recover if it crashed now and lost its writes in progress. */
  readonly durable: (owner: StoreOwner) => Effect.Effect<RecoveredState>
  /** The durable state. It is not a copy, so use it before the next write. */
  readonly peek: (owner: StoreOwner) => Pick<RecoveredState, "hardState" | "base" | "blocks">
  /** Number of acknowledged batches, including earlier runs. */
  readonly acknowledgedWrites: (owner: StoreOwner) => Effect.Effect<number>
}

/**
 * Disk events, which are counted in a simulation's summary.
 *
 * @since 0.1.0
 * @category models
 */
export type DiskEvent =
  /** A power failure preserved only part of the unsynced data. */
  | "tornWrites"
  /** An fsync reported an error. */
  | "failedFsyncs"
  /** Another operation reported an error. */
  | "failedWrites"
  /** A segment was full, and the log continued in the next one. */
  | "segmentsRolled"
  /** A segment was no longer needed after a snapshot, and was removed or kept for reuse. */
  | "segmentsRemoved"
  /** A segment kept for reuse became the next one. */
  | "segmentsReused"
  /** An incomplete write was removed at startup. */
  | "tailsCut"

/**
 * Makes the disks of one simulated run. Their behaviour depends only on the seed.
 *
 * @since 0.1.0
 * @category models
 */
export type Make = (options: {
  readonly seed: string
  readonly onEvent: (event: DiskEvent) => void
}) => FaultyDisk
