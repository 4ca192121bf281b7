/**
 * The interface through which Raft calls its _application_: the state machine that it replicates, together
 * with the code around it. Commands, replies and snapshots are opaque to Raft, and only the application gives
 * them meaning. In the other direction, the application calls Raft through a `RaftHandle`.
 *
 * Only `apply` and `restore` are required, and `layer/ApplyChannel.ts` is the smallest implementation. The
 * optional members are for an application that leaves the timing of snapshots to Raft, keeps its state in its
 * own files, or has its own calls and messages.
 *
 * Two fibers make most of these calls. The applier applies committed entries, in batches. The actor runs the
 * rules (the pure functions in `consensus`) in turns, one for each batch of events.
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
import type { CapturedSnapshot } from "./snapshots/CapturedSnapshot.ts"
import type { SnapshotHints } from "./snapshots/SnapshotPolicy.ts"
import type { Report } from "./trace/HealthLog.ts"
import type { Turn } from "./trace/RaftTrace.ts"

/**
 * `Reply` is what the caller who proposed an entry gets when it is applied. By default there is no reply.
 */
export interface Application<Reply = void> {
  /**
   * Applies a committed entry. It is called for every entry in log order, including no-ops and
   * configurations. An exception stops the node.
   *
   * If the entry was proposed on this node, `decoded` may hold the command as the application decoded it
   * then, so that it need not be decoded twice. Otherwise it is `undefined`.
   */
  readonly apply: (entry: LogEntry, decoded: unknown) => ApplyResult<Reply>
  /** Starts building a new state from a snapshot, alongside the current state. */
  readonly restore: (meta: SnapshotMeta) => SnapshotRestoration

  /**
   * Captures the state after the last applied entry, which `meta` describes, whenever Raft decides that a
   * snapshot is due. The application may add its own fields to `meta`. Without this member, the application
   * decides when to take a snapshot, and passes it to `SuppliedSnapshots.save`.
   */
  readonly snapshot?: (meta: SnapshotMeta) => CapturedSnapshot
  /**
   * Lets followers forward commands to the leader. Without this member, the node drops forwarded commands and
   * their replies.
   */
  readonly forwarding?: ForwardingApplication
  /** Describes the node's health for its log lines, so that the application can add states of its own. */
  readonly reportHealth?: Report
  /**
   * Whether the entry runs one of the application's timers, and so has no caller. The node is in no hurry to
   * store that such an entry is committed (see `node/QuietLog.ts`).
   */
  readonly isTimer?: (entry: LogEntry) => boolean

  /**
   * Called once when the node starts, before any entry is applied. If the application's own files are newer
   * than the stored snapshot, it loads its state from them. It must then call `onRestored` without yielding
   * in between, so that no other fiber sees the loaded state with the old applied index.
   */
  readonly recover?: ((onRestored: (restored: Restored) => void) => Effect.Effect<void, Failure>) | undefined
  /**
   * Wraps each batch of calls to `apply`, for example in a lock. `message` has the log from which the batch
   * takes its entries.
   */
  readonly withBatch?: (batch: Batch, message: ApplyMessage) => Batch
  /** Helps Raft to decide when a snapshot is due, and how much of the log to retain. */
  readonly snapshotHints?: () => SnapshotHints
  /**
   * Opens a complete copy of the state for a follower that needs a snapshot. An application provides this if
   * its stored snapshots leave out its own files, because the follower could not restore the state from
   * them.
   */
  readonly copyForPeer?: Effect.Effect<SnapshotReader, StorageError, Scope.Scope> | undefined

  /**
   * Called after each batch of entries, with the times at which the batch began and ended. It runs before a
   * snapshot can remove those entries from `log`. It also runs before their callers get their replies, so no
   * caller can have reacted to its reply by stopping the node.
   */
  readonly onApplied?: (log: RaftLog, appliedIndex: LogIndex, beganMillis: number, endMillis: number) => void
  /** Called after the actor has completed a turn and sent its messages. */
  readonly onTurn?: (turn: Turn) => void
  /**
   * Receives each message from a peer that is not meant for the rules, such as an `ApplicationMessage` or a
   * forwarded command. Returns `true` if it has handled the message, and `false` to leave it to Raft.
   */
  readonly onMessage?: (from: NodeId, message: RaftMessage) => boolean
  /**
   * Called when the node is stopping, after Raft has answered the pending proposals. The application must
   * answer any calls that it is still holding.
   */
  readonly onStop?: (reason: Stop) => void
}

/**
 * Tells the applier what is committed. The actor sends it whenever the commit index grows, and each message
 * supersedes all earlier ones. It corresponds to `ApplyMsg` in the Raft labs of MIT 6.824.
 */
export interface ApplyMessage {
  readonly log: RaftLog
  readonly commitIndex: LogIndex
  /**
   * The last index of the snapshot with which the node started, or of the latest one that it has installed
   * from a leader. If the applier has not reached this index, it first restores the newest snapshot on disk.
   */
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
 * The result with which `apply` _postpones_ an entry, because it needs something asynchronous first, such as
 * a migration of its database. The applier ends its batch, and passes the same entry again in the next one.
 */
export class NotYet {
  /**
   * Wraps the next batch, in place of `Application.withBatch`. Before it runs that batch, it prepares what
   * the entry needs, however long that takes.
   */
  readonly withBatch: WithBatch
  /**
   * Says which reads the current state can still answer while the entry is postponed. Without it, every read
   * whose read index is at or after the entry waits.
   */
  readonly readableIndex: ReadableIndex | undefined

  constructor(withBatch: WithBatch, readableIndex?: ReadableIndex) {
    this.withBatch = withBatch
    this.readableIndex = readableIndex
  }
}

/**
 * One batch of the applier: an Effect that calls `apply` for the next entries. If an entry was postponed, its
 * result is that `NotYet`.
 */
export type Batch = Effect.Effect<NotYet | undefined, Failure>
type WithBatch = (batch: Batch) => Batch
