/**
 * The configuration of a node. All defaults suit a local network. The description of each limit says what happens
 * when it is reached.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

const positive = (byDefault: number) =>
  Schema.Int.check(Schema.isGreaterThan(0)).pipe(Schema.withConstructorDefault(Effect.succeed(byDefault)))

/** A size in bytes, at most 64 MiB, so that every transport can send it. */
const sentBytes = (byDefault: number) =>
  Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 64 * 1024 * 1024 })).pipe(
    Schema.withConstructorDefault(Effect.succeed(byDefault))
  )

const natural = (byDefault: number) =>
  Schema.Natural.pipe(Schema.withConstructorDefault(Effect.succeed(byDefault)))

const enabled = Schema.Boolean.pipe(Schema.withConstructorDefault(Effect.succeed(true)))

/**
 * Timing and limits of one node.
 *
 * `heartbeatIntervalMillis` must be at most half of `electionTimeoutMillis`. Otherwise a single lost heartbeat would
 * cause an election.
 */
export class RaftConfig extends Schema.Class<RaftConfig>("effect-raft/RaftConfig")(
  Schema.Struct({
    /**
     * The time t after which a follower without a message from its leader starts an election, in milliseconds. The
     * actual time is between t and 2t (paper, section 5.2): the followers of one leader time out one after the other,
     * one heartbeat interval apart, and a node without a leader uses a random time. A smaller value makes failover
     * faster; a value that is too small for the network or the machine causes needless elections.
     */
    electionTimeoutMillis: positive(500),
    /** The interval of an idle leader's heartbeats, in milliseconds. */
    heartbeatIntervalMillis: positive(100),
    /**
     * Whether a node asks for pre-votes before an election, so that a rejoining node does not disturb the leader
     * (thesis, 9.6).
     */
    preVote: enabled,
    /**
     * Whether a leader without contact to a quorum steps down after an election timeout (thesis, 6.2), and voters ignore
     * candidates while they hear from a leader (4.2.3).
     */
    checkQuorum: enabled,
    /**
     * Whether a leader with a lease can answer reads with `consistency: "lease"` without a quorum round. Requires
     * `checkQuorum` and clocks within `maxClockDriftPercent`. This setting and `electionTimeoutMillis` must be the same
     * on every node: while they differ, a lease read may miss a write. It delays elections: a broken connection to the
     * leader causes no early election, and a restarted node does not vote for an election timeout.
     */
    leaseReads: Schema.Boolean.pipe(Schema.withConstructorDefault(Effect.succeed(false))),
    /**
     * With `leaseReads`: how much slower the clock of one node may run than that of another, in percent. If the
     * difference is larger, a lease read may miss a write that another leader has acknowledged.
     */
    maxClockDriftPercent: natural(10),
    /**
     * Makes a node more likely to become the leader. With a priority p above 0 the node times out first, within the
     * first 1/(1+p) of the time that others use. It affects neither safety nor the longest time without a leader.
     */
    electionPriority: natural(0),
    /** The size of one append message in bytes. It contains at least one entry, even if that is larger. */
    maxAppendBytes: sentBytes(512 * 1024),
    /** Entries that were sent to one follower and not acknowledged. At the limit the leader waits. */
    maxInflightEntries: positive(16_384),
    /** Bytes that were sent to one follower and not acknowledged. At the limit the leader waits. */
    maxInflightBytes: positive(8 * 1024 * 1024),
    /**
     * How many bytes of the committed log a learner may lack when it becomes a voter. Otherwise the change is rejected,
     * because the learner could not help to form a quorum until it has caught up (thesis, section 4.2.1).
     */
    maxPromotionLagBytes: natural(1024 * 1024),
    /**
     * Uncommitted bytes in a leader's log. At the limit, proposals fail with `Overloaded`. The same limit applies to
     * committed bytes that the state machine has not applied yet, and to the remote clients' requests that wait while there
     * is no leader; further requests of remote clients then fail with `NotLeader`. It also limits their pending queries.
     */
    maxUncommittedBytes: positive(64 * 1024 * 1024),
    /** Proposals and reads that wait in the mailbox. Further ones fail with `Overloaded`. */
    maxQueuedRequests: positive(16_384),
    /** Pending requests of one remote client's connection. Further ones fail with `Overloaded`. */
    maxClientRequests: positive(8192),
    /** Streams of one remote client's connection. Further ones fail with `Overloaded`. */
    maxClientStreams: positive(1024),
    /** Messages from peers that wait in the mailbox. Further ones are dropped, as a network might do. */
    maxQueuedMessages: positive(16_384),
    /**
     * The size of one encoded command, at most 64 MiB. Larger ones fail with `CommandTooLarge`. Large commands delay
     * heartbeats, so they need a longer `electionTimeoutMillis`.
     */
    maxCommandBytes: sentBytes(1024 * 1024),
    /** A snapshot is taken at the latest after this many entries. */
    snapshotEveryEntries: positive(1_000_000),
    /** A snapshot is taken at the latest after this many bytes of log. */
    snapshotEveryBytes: positive(64 * 1024 * 1024),
    /**
     * The smallest log for which a snapshot is taken, in bytes. Above it, a snapshot is due when the log is six times
     * as large as the last snapshot, or, beyond eight times this value, twice as large. One second after the last
     * entry, half the size of the last snapshot is sufficient.
     */
    snapshotAtLeastBytes: positive(2 * 1024 * 1024),
    /**
     * The largest number of entries that remain in the log before the end of a snapshot, for followers that are a
     * little behind. None remain if the snapshot covers the whole log and all followers respond.
     */
    snapshotTrailingEntries: natural(10_000),
    /**
     * The largest size of these entries in bytes. Usually a quarter of what the snapshot covers remains, but at least
     * 512 KiB. A leader keeps up to the whole size for a follower that still needs the entries. So the log is at most
     * as large as this value and `snapshotEveryBytes` together, except while the leader sends a snapshot: then it
     * also keeps the entries since the previous snapshot, or this many bytes if snapshots are more frequent.
     */
    snapshotTrailingBytes: natural(16 * 1024 * 1024),
    /** The size of one piece of a snapshot that is sent to a follower. */
    snapshotPieceBytes: sentBytes(256 * 1024),
    /**
     * How long proposals and reads wait for a leader before they fail with `NoLeader`, and how long a proposal waits
     * for its result before it fails with `OutcomeUnknown`: on the leader from its entry in the log on, on another node
     * from when it is forwarded.
     */
    requestTimeoutMillis: positive(3000),
    /**
     * How long a session that is opened through this node may be idle before it expires, in milliseconds of the log's
     * time. Clients keep their sessions alive. A value that is too small for the network makes clients lose their
     * sessions; with a large one, the sessions of crashed clients stay longer.
     */
    sessionTimeoutMillis: positive(60_000),
    /**
     * How often members compare digests of their states, in milliseconds of the log's time. Must be the same on every
     * node. Each comparison reads the whole state once, in steps. A smaller value detects differences earlier.
     */
    consistencyCheckIntervalMillis: positive(600_000),
    /** Sessions in the whole group. At the limit, opening one fails with `Overloaded`. */
    maxSessions: positive(4096),
    /** Pending commands of one session. Further ones fail with `Overloaded`; a `Session` lets them wait. */
    maxSessionReplies: positive(4096),
    /**
     * Bytes of replies that are kept for a session until its client acknowledges them. At the limit, only the lowest
     * pending command is applied, and others fail with `Overloaded`. A `Session` sends them again when there is room.
     */
    maxSessionReplyBytes: positive(64 * 1024)
  }).check(
    Schema.makeFilter((config) =>
      config.heartbeatIntervalMillis * 2 <= config.electionTimeoutMillis
        ? undefined
        : `heartbeatIntervalMillis (${config.heartbeatIntervalMillis}) must be at most half of electionTimeoutMillis (${config.electionTimeoutMillis})`
    ),
    Schema.makeFilter((config) =>
      config.leaseReads && !config.checkQuorum
        ? "leaseReads requires checkQuorum: without it followers do not protect the leader, and a lease has no effect"
        : undefined
    ),
    Schema.makeFilter((config) =>
      config.maxClockDriftPercent < 100
        ? undefined
        : `maxClockDriftPercent must be below 100, got ${config.maxClockDriftPercent}`
    )
  )
) {}
