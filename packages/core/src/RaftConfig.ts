/**
 * The settings of nodes and clients. Durations and sizes are in Effect's notation: `"500 millis"`, `"4 MiB"`, or numbers
 * of milliseconds and bytes. The defaults suit a local network.
 *
 * @since 0.1.0
 */
import type * as ByteSize from "effect/ByteSize"
import type * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"

/**
 * The timeouts and limits of one node. Each limit says what happens when it is reached. `heartbeatInterval` must be at
 * most half of `electionTimeout`, or a single lost heartbeat would cause an election.
 *
 * @example
 * ```ts
 * import type { RaftConfig } from "@effect-raft/core"
 *
 * const acrossRegions: RaftConfig.RaftConfig = { electionTimeout: "2 seconds", maxCommandBytes: "4 MiB" }
 * ```
 *
 * @category options
 * @since 0.1.0
 */
export interface RaftConfig {
  /**
   * The time t after which a follower without a message from its leader starts an election. The actual time is
   * between t and 2t (paper, section 5.2): the followers of one leader time out one after the other, one heartbeat
   * interval apart, and a node without a leader uses a random time. A smaller value makes failover faster; a value
   * that is too small for the network or the machine causes unnecessary elections. Default: 500 ms.
   */
  readonly electionTimeout?: Duration.Input | undefined
  /** The interval of an idle leader's heartbeats. Default: 100 ms. */
  readonly heartbeatInterval?: Duration.Input | undefined
  /**
   * Whether a leader with a lease can answer reads with `consistency: "lease"` without a quorum round. Requires
   * clocks within `maxClockDriftPercent`. This setting and `electionTimeout` must be the same on
   * every node: while they differ, a lease read may miss a write. It delays elections: a broken connection to the
   * leader causes no early election, and a restarted node does not vote for an election timeout. Default: false.
   */
  readonly leaseReads?: boolean | undefined
  /**
   * With `leaseReads`: how much slower the clock of one node may run than that of another, in percent. If the
   * difference is larger, a lease read may miss a write that another leader has acknowledged. Default: 10.
   */
  readonly maxClockDriftPercent?: number | undefined
  /**
   * Uncommitted bytes in a leader's log. At the limit, proposals fail with `Overloaded`. The same limit applies to
   * committed bytes that the state machine has not applied yet: a leader then refuses proposals, and a follower gets no
   * entries until it has room again. It applies to the remote clients' requests that wait while
   * there is no leader; further requests of remote clients then fail with `NotLeader`. It also limits their pending
   * queries. Default: 64 MiB.
   */
  readonly maxUncommittedBytes?: ByteSize.Input | undefined
  /**
   * The size of one encoded command, at most 64 MiB. Larger ones fail with `InvalidInput`. Large commands delay
   * heartbeats, so they need a longer `electionTimeout`. Default: 1 MiB.
   */
  readonly maxCommandBytes?: ByteSize.Input | undefined
  /** A snapshot is taken at the latest after this many entries. Default: 1,000,000. */
  readonly snapshotEveryEntries?: number | undefined
  /** A snapshot is taken at the latest after this many bytes of log. Default: 64 MiB; on disk 8 MiB. */
  readonly snapshotEveryBytes?: ByteSize.Input | undefined
  /**
   * The largest number of entries that remain in the log before the end of a snapshot, for followers that are a
   * little behind. None remain if the snapshot covers the whole log and all followers respond. Default: 10,000;
   * for a state on disk, of which some always remain, 250,000. They take at most 16 MiB, or 32 MiB for a state on disk.
   */
  readonly snapshotTrailingEntries?: number | undefined
  /**
   * How long proposals and reads wait for a leader before they fail with `NoLeader`, how long they wait in a queue that
   * stands still before they fail with `Overloaded` (four times as long in one that moves), and how long a proposal waits
   * for its result before it fails with `OutcomeUnknown`: on the leader from its entry in the log on, on another
   * node from when it is forwarded. A node that has paused, or whose disk is slow, waits up to twice as long for a
   * result. Default: 3 seconds.
   */
  readonly requestTimeout?: Duration.Input | undefined
  /**
   * How long a session that is opened through this node may be idle before it expires, in the log's time. Clients
   * keep their sessions alive. A value that is too small for the network makes clients lose their sessions; with a
   * large one, the sessions of crashed clients stay longer. Default: 60 seconds.
   */
  readonly sessionTimeout?: Duration.Input | undefined
  /**
   * How often members compare digests of their states, in the log's time. Must be the same on every node. Each
   * comparison reads the whole state once, in steps. A smaller value detects differences earlier. Default: 10
   * minutes.
   */
  readonly consistencyCheckInterval?: Duration.Input | undefined
  /**
   * The group does not switch to a higher version of its state machine while a member has this setting, so a new binary
   * can still be rolled back. It has no effect after the switch. Default: no limit.
   */
  readonly maxMachineVersion?: number | undefined
  /**
   * The size of a state on disk, such as SQLite's, beyond which commands that make it grow fail. The leader's setting and size
   * count, so give all nodes the same. Default: a quarter of the disk.
   */
  readonly diskQuotaBytes?: ByteSize.Input | undefined
  /**
   * The size of the heap beyond which machines in memory reject commands without `freesSpace`. The leader's setting and
   * heap count. It needs a `RaftNode.Heap`, which `NodeRaft` provides. Default: 40 % of the heap's limit.
   */
  readonly memoryQuotaBytes?: ByteSize.Input | undefined
  /**
   * The size of the answers that a node keeps for live queries, of which one caller may have an eighth. All anonymous callers
   * together may have half. Beyond that, a live query fails with `Overloaded`. Default: 128 MiB.
   */
  readonly maxLiveQueryBytes?: ByteSize.Input | undefined
}

/**
 * The options of a remote client. It finds the leader through any node, follows it when it changes, and uses one
 * connection for all calls.
 *
 * @category options
 * @since 0.1.0
 */
export interface ClientOptions {
  /** Addresses at which nodes listen for clients, in the format of the transport. Some of the nodes are enough. */
  readonly endpoints: ReadonlyArray<string>
  /** The client refuses nodes of other clusters. Default: "effect-raft". */
  readonly clusterName?: string | undefined
  /**
   * The id of the cluster, as in its status. The client refuses nodes of other clusters, also of a restored or recovered
   * one. Default: that of the first node that answers.
   */
  readonly clusterId?: string | undefined
  /** The name of the Raft group, if the nodes run several. Default: "default". */
  readonly groupId?: string | undefined
  /**
   * Whether a command is sent again after its reply was lost, and still applied once (thesis, section 6.3). Without it,
   * such a call fails with `OutcomeUnknown`, and commands cost about half as much. Default: true.
   */
  readonly exactlyOnce?: boolean | undefined
  /**
   * The time for a whole call: connecting, finding the leader, opening a session, and all retries. Default: 10
   * seconds.
   */
  readonly timeout?: Duration.Input | undefined
  /**
   * The timeout for connecting to a node, including TLS. It doubles each time that node misses it, up to four times this
   * value. Default: 1 second.
   */
  readonly connectTimeout?: Duration.Input | undefined
  /** After this time without a reply from the leader, the client asks another node who leads. Default: 50 ms. */
  readonly stallTimeout?: Duration.Input | undefined
  /** The largest number of pending calls. Further ones fail with `Overloaded`. Default: 16,384. */
  readonly maxCalls?: number | undefined
  /**
   * The node that answers queries. "leader" has the lowest latency. "any" uses the first node that responds and
   * relieves the leader, but linearizable queries still need a round of the leader. Default: "leader".
   */
  readonly queryAt?: "leader" | "any" | undefined
}

/**
 * An option of a node or client is invalid. Nothing was started or connected.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvalidOptions extends Schema.TaggedError<InvalidOptions>()("InvalidOptions", {
  option: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `${this.option}: ${this.detail}`
  }
}
