/**
 * The status of a node and its group, as the node knows it.
 */
import * as Schema from "effect/Schema"
import { ClusterId } from "./ClusterIdentity.ts"
import { LogIndex } from "./LogIndex.ts"
import { Membership } from "./Membership.ts"
import { ClusterName, GroupId, NodeId } from "./NodeId.ts"
import { Term } from "./Term.ts"

/**
 * The role of a node (paper, figure 4; thesis, section 9.6 for `PreCandidate`). `Shutdown`: the node is stopping or has
 * stopped.
 */
export const Role = Schema.Literals(["Follower", "PreCandidate", "Candidate", "Leader", "Shutdown"])
export type Role = typeof Role.Type

/**
 * Whether a node can be relied on. The limit for `lagMillis` and `unflushedMillis` is four election timeouts. After a
 * node has exceeded it, its lag must fall to half of it.
 */
export const Health = Schema.Struct({
  /**
   * `NoLeader`: the lag is above the limit, because there is no contact with a leader. `Lagging`: it is above the limit
   * in spite of contact. `DiskStalled`: a write waits for fsync for longer than the limit.
   */
  state: Schema.Literals(["Healthy", "NoLeader", "Lagging", "DiskStalled"]),
  /**
   * The age of the applied state: this node has applied everything that a leader had reported as committed so long ago.
   * `null` if it has not been up to date since it started.
   */
  lagMillis: Schema.NullOr(Schema.Natural),
  /** The age of the oldest write to the log that is not durable; 0 if there is none. */
  unflushedMillis: Schema.Natural,
  /** The duration of the last completed write to the log, with its fsync. */
  fsyncMillis: Schema.Finite
})
export type Health = typeof Health.Type

/** The health of a node as a phrase for operators, such as "a write has waited for fsync for 5000 ms". */
export const describeHealth = ({ lagMillis, state, unflushedMillis }: Health): string => {
  switch (state) {
    case "Healthy":
      return "it is up to date"
    case "NoLeader":
      return "it has no contact with a leader"
    case "Lagging":
      return lagMillis === null
        ? "it has not caught up with the leader since it started"
        : `it lags ${lagMillis} ms behind the leader`
    case "DiskStalled":
      return `a write has waited for fsync for ${unflushedMillis} ms`
  }
}

/** The status of a node. */
export const RaftStatus = Schema.Struct({
  clusterName: ClusterName,
  /** The id of the cluster; `null` while the node belongs to none. */
  clusterId: Schema.NullOr(ClusterId),
  /** The bootstrap members that have not answered yet, while the cluster is being created. */
  missingBootstrapMembers: Schema.Array(NodeId),
  /** Peers that are not connected because one of the two nodes refuses the other. */
  refusals: Schema.Array(Schema.Struct({ nodeId: NodeId, reason: Schema.String })),
  groupId: GroupId,
  nodeId: NodeId,
  role: Role,
  term: Term,
  leader: Schema.NullOr(NodeId),
  commitIndex: LogIndex,
  appliedIndex: LogIndex,
  /**
   * The group's current version of the state machine, as of the entries that this node has applied. Commands that older
   * binaries cannot decode may be proposed only when it is high enough.
   */
  machineVersion: Schema.Natural,
  lastIndex: LogIndex,
  health: Health,
  /** The latest membership in the log, which is in effect whether it is committed or not. */
  membership: Membership,
  /** The target of a leadership transfer, while this leader performs one. */
  transferTo: Schema.NullOr(NodeId)
})
export type RaftStatus = typeof RaftStatus.Type

/** The part of the status whose changes a node announces. */
export type AnnouncedStatus = Pick<RaftStatus, "role" | "term" | "leader" | "membership" | "transferTo">
