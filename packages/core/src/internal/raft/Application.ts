/**
 * The port through which Raft sees the state machine that it replicates (the "service" of the labs). Commands, replies and
 * snapshots are opaque here: whatever gives them a meaning is behind this interface. `RaftHandle` is the other direction.
 *
 * Two members are required, and `layer/ApplyChannel.ts` implements them in a few lines. The optional ones are for an application
 * that leaves the timing of snapshots to Raft, keeps its state in files of its own, or has its own calls and messages.
 */
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { CommandFailed } from "./errors/Calls.ts"
import type { Stop } from "./errors/Reason.ts"
import type { ForwardingApplication } from "./calls/Forwarding.ts"
import type { ReadableIndex } from "./calls/Reads.ts"
import type { RaftLog } from "./consensus/RaftLog.ts"
import type { LogEntry } from "./model/LogEntry.ts"
import type { LogIndex } from "./model/LogIndex.ts"
import type { NodeId } from "./model/NodeId.ts"
import type { RaftMessage } from "./model/RaftMessage.ts"
import type { SnapshotMeta } from "./model/Snapshot.ts"
import type { SnapshotReader, StorageError } from "./ports/RaftStorage.ts"
import type { Failure, Restored, SnapshotRestoration } from "./snapshots/SnapshotRestorer.ts"
import type { CapturedSnapshot, SnapshotHints } from "./snapshots/Snapshotter.ts"
import type { Report } from "./trace/Health.ts"
import type { Turn } from "./trace/RaftTrace.ts"

/** `Reply` is what the proposer of an entry gets. By default there is none. */
export interface Application<Reply = void> {
  /**
   * Applies a committed entry. It gets every entry in the order of the log, also no-ops and configurations. An exception
   * stops the node. `decoded` is what the proposer has attached, if that was this node.
   */
  readonly apply: (entry: LogEntry, decoded: unknown) => ApplyResult<Reply>
  /** Begins to build a state from a snapshot, beside the current one. */
  readonly restore: (meta: SnapshotMeta) => SnapshotRestoration

  /**
   * Captures the state after the last applied entry, which `meta` describes, whenever Raft finds that a snapshot is due. The application
   * may add its own fields to `meta`. Without this member, the application hands in snapshots itself (`Snapshotter.save`).
   */
  readonly snapshot?: (meta: SnapshotMeta) => CapturedSnapshot
  /** Lets followers forward commands to the leader. Without it, those messages are dropped. */
  readonly forwarding?: ForwardingApplication
  /** Adds the application's own states to the health that the node logs. */
  readonly reportHealth?: Report

  /**
   * Loads the state when the node starts, if the application's own files are newer than the stored snapshot. It calls
   * `onRestored` in the step in which the state is complete.
   */
  readonly recover?: ((onRestored: (restored: Restored) => void) => Effect.Effect<void, Failure>) | undefined
  /** Wraps each batch of calls to `apply`, for example in a lock. The batch takes its entries from `message`. */
  readonly withBatch?: (batch: Batch, message: ApplyMessage) => Batch
  /** Helps Raft to decide when a snapshot is due. */
  readonly snapshotHints?: () => SnapshotHints
  /** What a follower gets instead of the stored snapshot, if that leaves out the application's own files. */
  readonly copyForPeer?: Effect.Effect<SnapshotReader, StorageError, Scope.Scope> | undefined

  /** A batch is applied. No snapshot has removed its entries yet, and no caller has its reply, so none has stopped the node. */
  readonly onApplied?: (log: RaftLog, appliedIndex: LogIndex, beganMillis: number, endMillis: number) => void
  /** The actor has completed a turn, and sent its messages. */
  readonly onTurn?: (turn: Turn) => void
  /** Gets each message that does not concern the rules. Returns `false` to leave it to Raft. */
  readonly onMessage?: (from: NodeId, message: RaftMessage) => boolean
  /** The node stops, and has answered its proposals. The application answers the calls that it holds itself. */
  readonly onStop?: (reason: Stop) => void
}

/** What the actor sends to the applier (`ApplyMsg` in the labs). A message includes all earlier ones. */
export interface ApplyMessage {
  readonly log: RaftLog
  readonly commitIndex: LogIndex
  /** If this is after the last applied entry, the newest snapshot on disk is restored first. */
  readonly snapshotIndex: LogIndex
}

export type ApplyResult<Reply> =
  /** The entry is applied, and the call that has proposed it succeeds with this reply. */
  | Reply
  /** The entry counts as applied, but that call fails. */
  | CommandFailed
  /** The entry is postponed. */
  | NotYet

/** A result of `apply`: the entry is not applied. The applier ends its batch, and passes the entry again in the next one. */
export class NotYet {
  /** Wraps that batch instead of the application's `withBatch`, and first prepares what the entry needs, however long that takes. */
  readonly withBatch: WithBatch
  /** Without it, all reads that must observe the entry wait. */
  readonly readableIndex: ReadableIndex | undefined

  constructor(withBatch: WithBatch, readableIndex?: ReadableIndex) {
    this.withBatch = withBatch
    this.readableIndex = readableIndex
  }
}

type Batch = Effect.Effect<void, Failure>
type WithBatch = (batch: Batch) => Batch
