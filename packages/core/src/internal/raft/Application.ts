/**
 * Raft's interface to the state machine that it replicates (the "service" in the labs). Commands, replies and
 * snapshots are opaque here: whatever gives them meaning lives behind this interface. `RaftHandle` is the
 * other direction.
 *
 * Two members are required, and `layer/ApplyChannel.ts` implements them in a few lines. The optional ones are
 * for an application that leaves the timing of snapshots to Raft, keeps its state in its own files, or has
 * its own calls and messages.
 */
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { CommandFailed } from "./errors/CallErrors.ts"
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
   * Applies a committed entry. It is called for every entry in log order, including no-ops and
   * configurations. An exception stops the node. `decoded` is the value that the proposer attached, if the
   * entry was proposed on this node.
   */
  readonly apply: (entry: LogEntry, decoded: unknown) => ApplyResult<Reply>
  /** Starts building a new state from a snapshot, alongside the current state. */
  readonly restore: (meta: SnapshotMeta) => SnapshotRestoration

  /**
   * Captures the state after the last applied entry, which `meta` describes, whenever Raft decides that a
   * snapshot is due. The application may add its own fields to `meta`. Without this member, the application
   * supplies snapshots itself (`Snapshotter.save`).
   */
  readonly snapshot?: (meta: SnapshotMeta) => CapturedSnapshot
  /** Lets followers forward commands to the leader. Without it, those messages are dropped. */
  readonly forwarding?: ForwardingApplication
  /** Adds the application's own states to the health that the node logs. */
  readonly reportHealth?: Report

  /**
   * Loads the state when the node starts, if the application's own files are newer than the stored snapshot.
   * It calls `onRestored` in the same step that completes the state.
   */
  readonly recover?: ((onRestored: (restored: Restored) => void) => Effect.Effect<void, Failure>) | undefined
  /**
   * Wraps each batch of calls to `apply`, for example in a lock. The batch takes its entries from `message`.
   */
  readonly withBatch?: (batch: Batch, message: ApplyMessage) => Batch
  /** Helps Raft to decide when a snapshot is due, and how much of the log to retain. */
  readonly snapshotHints?: () => SnapshotHints
  /**
   * What a follower gets instead of the stored snapshot, if the snapshot leaves out the application's own
   * files.
   */
  readonly copyForPeer?: Effect.Effect<SnapshotReader, StorageError, Scope.Scope> | undefined

  /**
   * Called after a batch is applied, before a snapshot can remove its entries. No caller has its reply yet,
   * so none can have reacted by stopping the node.
   */
  readonly onApplied?: (log: RaftLog, appliedIndex: LogIndex, beganMillis: number, endMillis: number) => void
  /** Called after the actor has completed a turn and sent its messages. */
  readonly onTurn?: (turn: Turn) => void
  /** Receives each message that does not concern the rules. Returns `false` to leave the message to Raft. */
  readonly onMessage?: (from: NodeId, message: RaftMessage) => boolean
  /**
   * Called when the node is stopping and has answered its proposals. The application must answer any calls
   * that it is holding.
   */
  readonly onStop?: (reason: Stop) => void
}

/** What the actor sends to the applier (`ApplyMsg` in the labs). Each message supersedes all earlier ones. */
export interface ApplyMessage {
  readonly log: RaftLog
  readonly commitIndex: LogIndex
  /** If this is after the last applied entry, the newest snapshot on disk is restored first. */
  readonly snapshotIndex: LogIndex
}

export type ApplyResult<Reply> =
  /** The entry is applied, and the call that proposed it succeeds with this reply. */
  | Reply
  /** The entry counts as applied, but the call that proposed it fails. */
  | CommandFailed
  /** The entry is postponed. */
  | NotYet

/**
 * A result of `apply`: the entry was not applied. The applier ends its batch, and passes the entry again in
 * the next one.
 */
export class NotYet {
  /**
   * Wraps the next batch in place of the application's `withBatch`, and first prepares what the entry needs,
   * however long that takes.
   */
  readonly withBatch: WithBatch
  /** If this is absent, all reads that must observe the entry wait. */
  readonly readableIndex: ReadableIndex | undefined

  constructor(withBatch: WithBatch, readableIndex?: ReadableIndex) {
    this.withBatch = withBatch
    this.readableIndex = readableIndex
  }
}

/** Applies the next entries. If one of them was postponed, the result is its `NotYet`. */
export type Batch = Effect.Effect<NotYet | undefined, Failure>
type WithBatch = (batch: Batch) => Batch
