/**
 * The interface of the simulated disks on which the nodes of a test cluster keep their stores. On request, a
 * disk loses unacknowledged writes, hangs, fails or becomes slow.
 *
 * One object holds the disks of all nodes and outlives the nodes, so that a restarted node finds its data.
 * `MemoryDisk` is the simple implementation, with batches in memory. Another store can implement this
 * interface to be tested under the same faults, as `@effect-raft/storage-file/SimulatedFiles` does for the
 * write-ahead log.
 */
import type * as Duration from "effect/Duration"
import type * as Effect from "effect/Effect"
import type { RaftStorage, RecoveredState, StoreOwner } from "@effect-raft/core/RaftStorage"

/**
 * What happens to unacknowledged writes in a crash. "Lost" stands for a power failure, and "Kept" for a crash
 * of the process alone, after which the operating system still completes the writes.
 *
 * The in-memory disks lose or keep each batch, each snapshot commit and each unfinished snapshot as a whole.
 * A simulation of files may keep only some of the bytes after a power failure, and its store must handle
 * that.
 *
 * @since 0.1.0
 * @category models
 */
export type Fate = "Lost" | "Kept"

/**
 * The simulated disks of all nodes of a cluster. Implement it to test your own storage under faults. It may
 * wait only for fibers and the `Clock`, and not for real I/O, because a simulation runs on virtual time.
 *
 * @since 0.1.0
 * @category models
 */
export interface FaultyDisk {
  /** The storage that the nodes use. Each owner has a disk of its own. */
  readonly storage: RaftStorage["Service"]
  /**
   * Crashes a node. Its store is closed, and its writes in progress fail. `fate` decides whether those writes
   * and any unfinished snapshots are kept. The default is "Lost", a power failure. Faults such as a hang or a
   * latency remain in effect.
   */
  readonly crash: (owner: StoreOwner, fate?: Fate) => Effect.Effect<void>
  /** Replaces the disk with an empty one, which implies a crash. */
  readonly wipe: (owner: StoreOwner) => Effect.Effect<void>
  /** Sets how long each write and each snapshot commit takes from now on. Default: 0. */
  readonly setWriteLatency: (owner: StoreOwner, latency: Duration.Input) => Effect.Effect<void>
  /** Makes writes and snapshot commits wait until `release`, `repair` or a crash. */
  readonly hang: (owner: StoreOwner) => Effect.Effect<void>
  /** Ends a `hang`, so that the waiting writes continue. */
  readonly release: (owner: StoreOwner) => Effect.Effect<void>
  /** Removes all faults: a hang, a latency, a pending failure. */
  readonly repair: (owner: StoreOwner) => Effect.Effect<void>
  /**
   * Makes an upcoming operation, no later than the next write or commit, fail with `IoFailed`. `fate` decides
   * whether its data is stored despite the error. Default: "Lost".
   */
  readonly failNextWrite: (owner: StoreOwner, fate?: Fate) => Effect.Effect<void>
  /** The state that the node would recover if it crashed now and lost its writes in progress. */
  readonly durable: (owner: StoreOwner) => Effect.Effect<RecoveredState>
  /**
   * The log, term and vote of `durable`, without copying them. Later writes may change the result, so use it
   * at once.
   */
  readonly peek: (owner: StoreOwner) => Pick<RecoveredState, "hardState" | "base" | "blocks">
  /**
   * The number of batches that the disk has acknowledged, including those from before a restart of the node.
   */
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
  /** A segment, which is one file of a write-ahead log, was full, and the log continued in the next one. */
  | "segmentsRolled"
  /** A segment was no longer needed after a snapshot, and was removed or kept for reuse. */
  | "segmentsRemoved"
  /** A segment kept for reuse became the next one. */
  | "segmentsReused"
  /** An incomplete write was removed at startup. */
  | "tailsCut"

/**
 * Makes the disks of one simulated run. They must draw all their random choices from `seed`, so that the run
 * can be repeated. They report each {@link DiskEvent} to `onEvent`.
 *
 * @since 0.1.0
 * @category models
 */
export type Make = (options: {
  readonly seed: string
  readonly onEvent: (event: DiskEvent) => void
}) => FaultyDisk
