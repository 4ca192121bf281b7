/**
 * The status of a node and its group, as the node knows it.
 */
import * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"
import { ClusterId } from "./ClusterIdentity.ts"
import { LogIndex } from "./LogIndex.ts"
import { Membership } from "./Membership.ts"
import { ClusterName, GroupId, NodeId } from "./NodeId.ts"
import { Engine, Paused } from "./Snapshot.ts"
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
   * in spite of contact. `DiskStalled`: a write waits for fsync for longer than the limit. `Checking`: the node has
   * started, and its state is not yet compared with that of its peers. `Diverged`: its state differs from that of a
   * voter, and no majority has confirmed it. `Migrating`: it waits for the migrations of its release.
   */
  state: Schema.Literals([
    "Healthy",
    "NoLeader",
    "Lagging",
    "DiskStalled",
    "Checking",
    "Diverged",
    "Migrating"
  ]),
  /**
   * The age of the applied state: this node has applied everything that a leader had reported as committed so long ago.
   * `null` if it has not been up to date since it started.
   */
  lagMillis: Schema.NullOr(Schema.Natural),
  /** The age of the oldest write to the log that is not durable; 0 if there is none. */
  unflushedMillis: Schema.Natural,
  /** The duration of the last completed write to the log, with its fsync. */
  fsyncMillis: Schema.Finite,
  /**
   * How far this node's wall clock is ahead of the median of the voters' clocks, as a leader last measured it; negative if it
   * is behind. It does not affect `state`.
   */
  clockSkewSeconds: Schema.Int,
  /** How far the log's time is ahead of that median, because a node with a wrong clock has led. */
  logAheadSeconds: Schema.Natural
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
    case "Diverged":
      return (
        "no majority shares its state. Stop no node, and start those that are down. " +
        "If all are running, restore a backup of the node with the right state as a new cluster"
      )
    case "Migrating":
      return "it waits for the migrations of its release"
    case "Checking":
      return "it has not yet compared its state with that of its peers"
  }
}

/** Smaller differences may be delays of messages. The alerts have the same limit. */
const toleratedSkewSeconds = 10

/** The size of a difference between clocks, such as "365d 2h". */
export const formatSkew = (seconds: number): string =>
  Duration.format(Duration.seconds(Math.round(Math.abs(seconds))))

/** What is wrong with a node's clock or else with the log's time, as a phrase for operators; `undefined` if nothing is. */
export const describeClock = ({ clockSkewSeconds, logAheadSeconds }: Health): string | undefined => {
  if (Math.abs(clockSkewSeconds) > toleratedSkewSeconds)
    return `its clock is ${formatSkew(clockSkewSeconds)} ${clockSkewSeconds > 0 ? "ahead of" : "behind"} its peers' clocks. Check the time service of the machines`
  if (logAheadSeconds > toleratedSkewSeconds)
    return (
      `the log's time is ${formatSkew(logAheadSeconds)} ahead of the clock. Check the clock. If it is right, a node with a ` +
      "wrong one has led, and timers and leases take twice as long until the clock has caught up"
    )
  return undefined
}

/** A command or job in the schedule of a state machine. */
export const ScheduledItem = Schema.Struct({
  /** For a job, the `id` that its handler gets. */
  id: Schema.String,
  machine: Schema.String,
  name: Schema.String,
  kind: Schema.Literals(["Command", "Job"]),
  /**
   * A job stays "Pending" while it runs. A "Failed" item gets no more attempts unless it is retried. A "Cron" adds a pending
   * item at each of its times.
   */
  state: Schema.Literals(["Pending", "Failed", "Cron"]),
  paused: Schema.Boolean,
  /** The expression and the time zone of a cron. */
  cron: Schema.NullOr(Schema.String),
  key: Schema.NullOr(Schema.String),
  /** When it is due, or when it has failed, in milliseconds since the epoch. */
  dueMillis: Schema.Finite,
  cancellable: Schema.Boolean,
  /** The failed attempts of a job, and the message of the last one. */
  attempts: Schema.Natural,
  lastError: Schema.NullOr(Schema.String)
})
export type ScheduledItem = typeof ScheduledItem.Type

/**
 * A scheduled item with its payload.
 *
 * @category models
 * @since 0.1.0
 */
export const ScheduledItemDetails = Schema.Struct({
  ...ScheduledItem.fields,
  /** `Redacted` values and bytes are replaced by placeholders. `null` if this node's release cannot decode it. */
  payload: Schema.NullOr(Schema.Record(Schema.String, Schema.Json))
})
export type ScheduledItemDetails = typeof ScheduledItemDetails.Type

export const ScheduleStatus = Schema.Struct({
  count: Schema.Natural,
  /** The approximate size of all items. */
  bytes: Schema.Natural,
  /** For how long `oldestOverdue` has been due by the log's time; 0 if nothing is. It grows if nobody runs the jobs. */
  overdueMillis: Schema.Natural,
  oldestOverdue: Schema.NullOr(ScheduledItem),
  /** How many of `count` get no more attempts unless an operator retries them. */
  failed: Schema.Natural,
  /** "All", or the names of the paused commands and jobs, which do not count as overdue. Absent if nothing is paused. */
  paused: Schema.optionalKey(Paused),
  /** The jobs whose last attempt has failed, and the one with the most attempts. */
  failingJobs: Schema.Natural,
  mostFailed: Schema.NullOr(ScheduledItem)
})
export type ScheduleStatus = typeof ScheduleStatus.Type

/** A state machine on one node. */
export const MachineStatus = Schema.Struct({
  name: Schema.String,
  /** For a SQL machine: this node's versions, such as `{ name: "SQLite 3.53.4", runtime: "Node.js 26.10.0" }`. */
  engine: Schema.optionalKey(Engine),
  /** `Waiting`: it was added to this node's list, and is created when every member has it. */
  state: Schema.Literals(["Active", "Waiting", "Removed"]),
  /** The version that the group runs. Commands that older binaries cannot decode are accepted only when it is high enough. */
  version: Schema.Natural,
  /** The oldest version that this node's data needs. Earlier ones can be deleted from the code when no member needs them. */
  oldestVersion: Schema.Natural,
  /** Present for a SQL machine. It has no versions, so `version` stays 0. */
  migrations: Schema.optionalKey(
    Schema.Struct({
      /** How many are applied, and the name of the last one if it has one. */
      applied: Schema.Natural,
      lastName: Schema.NullOr(Schema.String),
      /** How many this node's release has. An older release has fewer than `applied`. */
      listed: Schema.Natural,
      /** The last eight that have failed since one was applied, oldest first. They run again after `retryMigration`. */
      failed: Schema.Array(
        Schema.Struct({
          position: Schema.Natural,
          name: Schema.NullOr(Schema.String),
          error: Schema.NullOr(Schema.String)
        })
      )
    })
  ),
  /** Present on the leader while the group stays at `version` because an upgrade has failed. */
  failedUpgrade: Schema.optionalKey(
    Schema.Struct({ version: Schema.Natural, error: Schema.NullOr(Schema.String) })
  ),
  /**
   * Present while this node supports a version that the group cannot run yet. The members in `waitingFor` have not
   * announced it to this node: they are down, or have an older binary or a lower `maxMachineVersion`.
   */
  pendingUpgrade: Schema.optionalKey(
    Schema.Struct({ version: Schema.Natural, waitingFor: Schema.Array(NodeId) })
  ),
  /** Present while the leader's heap or disk is over its quota. */
  isOverQuota: Schema.optionalKey(Schema.Boolean),
  schedule: ScheduleStatus
})
export type MachineStatus = typeof MachineStatus.Type

/**
 * What a node knows about the archive of its cluster.
 *
 * @category models
 * @since 0.1.0
 */
export const ArchiveStatus = Schema.Struct({
  /**
   * The age of the oldest write that cannot be restored from the archive yet; 0 if there is none. `null` unless this node
   * leads. A new leader counts from its election until it has read where the archive ends. A migration or another change of
   * the machines counts until a backup has it.
   */
  lagMillis: Schema.NullOr(Schema.Natural),
  /** Why this node cannot use the archive at the moment. */
  problem: Schema.NullOr(Schema.String)
})
export type ArchiveStatus = typeof ArchiveStatus.Type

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
  /** The state machines in this node's list, as of the entries that it has applied. */
  machines: Schema.Array(MachineStatus),
  /**
   * The releases of this node and of the members that are connected to it. `hash` stands for the methods and jobs of a SQL
   * machine, and `label` is the node's option `release`. Nodes with neither are left out.
   */
  releases: Schema.optionalKey(
    Schema.Array(
      Schema.Struct({
        nodeId: NodeId,
        hash: Schema.NullOr(Schema.String),
        label: Schema.NullOr(Schema.String)
      })
    )
  ),
  lastIndex: LogIndex,
  health: Health,
  /** Present if the node runs with an archive. */
  archive: Schema.optionalKey(ArchiveStatus),
  /** The latest membership in the log, which is in effect whether it is committed or not. */
  membership: Membership,
  /** The target of a leadership transfer, while this leader performs one. */
  transferTo: Schema.NullOr(NodeId)
})
export type RaftStatus = typeof RaftStatus.Type

/** The part of the status whose changes a node announces. */
export type AnnouncedStatus = Pick<RaftStatus, "role" | "term" | "leader" | "membership" | "transferTo">
