/**
 * The events of a node. The rules receive nothing else, except {@link Readings}, which are taken once for each turn.
 */
import type { StoredCluster } from "../model/ClusterIdentity.ts"
import type { NewEntry } from "../model/LogEntry.ts"
import type { NodeId, StoreId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import type { MembershipChange } from "../model/Membership.ts"

/** A peer's message arrived. */
export interface Received {
  readonly _tag: "Received"
  readonly from: NodeId
  readonly message: RaftMessage
}

/** The election timer fired. The rules check the deadline themselves. */
export interface ElectionDue {
  readonly _tag: "ElectionDue"
}

/** A heartbeat interval has passed at a leader. */
export interface HeartbeatDue {
  readonly _tag: "HeartbeatDue"
}

/** This process has not run for a while since the previous turn. It is the first event of its turn. */
export interface Paused {
  readonly _tag: "Paused"
  readonly millis: number
}

/**
 * Entries that callers propose. Up to a limit on their size, all that one turn takes from the mailbox form one
 * event.
 */
export interface Proposed {
  readonly _tag: "Proposed"
  readonly entries: ReadonlyArray<NewEntry>
}

/** Read requests from clients. `readIds` identify the waiting calls at the actor. */
export interface ReadsRequested {
  readonly _tag: "ReadsRequested"
  readonly readIds: ReadonlyArray<number>
  /** A valid lease is sufficient. Without this, or without a valid lease, a quorum confirms the reads. */
  readonly byLease?: true
}

/** A call requests a membership change. `requestId` identifies the call at the actor. */
export interface MembershipRequested {
  readonly _tag: "MembershipRequested"
  readonly requestId: number
  readonly change: MembershipChange
}

/** A call requests a leadership transfer to `to`, or to the best successor. `requestId` identifies the call. */
export interface TransferRequested {
  readonly _tag: "TransferRequested"
  readonly requestId: number
  readonly to: NodeId | null
}

/** A heartbeat interval has passed at a follower that still waits for a read index from the leader. */
export interface ReadRetryDue {
  readonly _tag: "ReadRetryDue"
}

/** All writes up to this ticket are durable. */
export interface Persisted {
  readonly _tag: "Persisted"
  readonly ticket: number
  /** The last index of the log after that write. */
  readonly lastIndex: number
  /** How long the disk took, without the pauses of this process. Absent if nobody has measured it. */
  readonly writeMillis?: number
}

/** The node has become part of a cluster. */
export interface ClusterCreated {
  readonly _tag: "ClusterCreated"
  readonly cluster: StoredCluster
}

/** A peer has introduced itself with a store. Its messages follow this event. */
export interface PeerIntroduced {
  readonly _tag: "PeerIntroduced"
  readonly peer: NodeId
  readonly storeId: StoreId
}

/** The connection to a peer broke: the peer may be down. */
export interface PeerLost {
  readonly _tag: "PeerLost"
  readonly peer: NodeId
}

/** A connection was established, or the snapshot was read. `peers` are all peers to which there is a connection now. */
export interface PeersFound {
  readonly _tag: "PeersFound"
  readonly peers: ReadonlyArray<NodeId>
}

/** A snapshot of this node's state machine is complete and durable. */
export interface SnapshotTaken {
  readonly _tag: "SnapshotTaken"
  readonly snapshot: SnapshotMeta
  /** Its size, without the application's own files. Default: 0. */
  readonly sizeBytes?: number
}

/** A snapshot from a leader is complete and durable. */
export interface SnapshotReceived {
  readonly _tag: "SnapshotReceived"
  readonly from: NodeId
  readonly snapshot: SnapshotMeta
}

export type Event =
  | Received
  | ElectionDue
  | HeartbeatDue
  | Paused
  | Proposed
  | ReadsRequested
  | MembershipRequested
  | TransferRequested
  | ReadRetryDue
  | Persisted
  | ClusterCreated
  | PeerIntroduced
  | PeerLost
  | PeersFound
  | SnapshotTaken
  | SnapshotReceived
