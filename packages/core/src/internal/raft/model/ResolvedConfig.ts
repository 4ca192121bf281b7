/**
 * The settings of a node as numbers, with their defaults and checks. The public module `RaftConfig` describes
 * those that are options. The others are described here, and only tests change them.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../util/OptionSchema.ts"

/**
 * The default applies in the constructor, not during decoding, because nodes with a database and test
 * clusters have different defaults for omitted settings.
 */
export const setting = <S extends Schema.Top & Schema.WithoutConstructorDefault>(
  schema: S,
  byDefault: S["~type.make.in"]
) => Schema.withConstructorDefault<S>(Effect.succeed(byDefault))(schema)

export const positive = (byDefault: number) => setting(OptionSchema.Count, byDefault)
export const natural = (byDefault: number) => setting(OptionSchema.integer(0), byDefault)

/** At most 64 MiB, so that every transport can send it. */
const sentBytes = (byDefault: number) => setting(OptionSchema.bytes(64 * 1024 * 1024), byDefault)

const enabled = setting(Schema.Boolean, true)

/** The settings that are options on every node. */
export const raftSettings = {
  electionTimeoutMillis: setting(OptionSchema.Millis, 500),
  heartbeatIntervalMillis: setting(OptionSchema.Millis, 100),
  maxUncommittedBytes: setting(OptionSchema.Bytes, 64 * 1024 * 1024),
  maxCommandBytes: sentBytes(1024 * 1024),
  snapshotTrailingEntries: natural(Number.MAX_SAFE_INTEGER),
  maxRetainedBytes: Schema.optional(OptionSchema.Bytes),
  requestTimeoutMillis: setting(OptionSchema.Millis, 3000)
}

/** Options for nodes whose snapshots Raft takes. */
export const snapshotSettings = {
  snapshotEveryEntries: positive(1_000_000),
  snapshotEveryBytes: setting(OptionSchema.Bytes, 64 * 1024 * 1024)
}

/** Options for nodes with state machines. */
export const leaseSettings = {
  leaseReads: setting(Schema.Boolean, false),
  maxClockDriftPercent: setting(OptionSchema.integer(0, 99), 10)
}

export class ResolvedConfig extends Schema.Class<ResolvedConfig>("effect-raft/ResolvedConfig")(
  Schema.Struct({
    ...raftSettings,
    ...snapshotSettings,
    ...leaseSettings,
    /**
     * Whether a node asks for pre-votes before an election, so that a rejoining node does not disturb the
     * leader (thesis, 9.6).
     */
    preVote: enabled,
    /**
     * Whether a leader that has lost contact with a quorum steps down after an election timeout (thesis,
     * 6.2), and voters ignore candidates while they hear from a leader (4.2.3).
     */
    checkQuorum: enabled,
    /**
     * The maximum size of an append message. A message can always hold one entry, even if that entry is
     * larger.
     */
    maxAppendBytes: sentBytes(512 * 1024),
    /** The maximum number of unacknowledged entries per follower. At the limit, the leader waits. */
    maxInflightEntries: positive(16_384),
    /** The maximum number of unacknowledged bytes per follower. At the limit, the leader waits. */
    maxInflightBytes: positive(8 * 1024 * 1024),
    /**
     * How many bytes of the committed log a learner may be missing when it becomes a voter. Beyond that, it
     * must be less than an election timeout behind the leader, so that it can help to form a quorum (thesis,
     * section 4.2.1).
     */
    maxPromotionLagBytes: natural(1024 * 1024),
    /** How many proposals and reads may wait in the mailbox. Any more fail with `Overloaded`. */
    maxQueuedRequests: positive(16_384),
    /**
     * How many messages from peers may wait in the mailbox. Any more are dropped, as a network might drop
     * them.
     */
    maxQueuedMessages: positive(16_384),
    /**
     * The smallest log whose size makes a snapshot due. Above this size, a snapshot is due when the log is
     * six times as large as the last snapshot, or twice as large once the log exceeds eight times this value.
     * One second after the last entry, half the size of the last snapshot is sufficient.
     */
    snapshotAtLeastBytes: positive(2 * 1024 * 1024),
    /**
     * The maximum size of the entries that stay in memory after a snapshot has covered them (see Compaction).
     */
    snapshotTrailingBytes: natural(16 * 1024 * 1024),
    /** The size of one chunk of a snapshot that is sent to a follower. */
    snapshotChunkBytes: sentBytes(256 * 1024)
  }).check(
    Schema.makeFilter((config) =>
      config.heartbeatIntervalMillis * 2 <= config.electionTimeoutMillis
        ? undefined
        : `heartbeatInterval (${config.heartbeatIntervalMillis} ms) must be at most half of electionTimeout (${config.electionTimeoutMillis} ms)`
    ),
    Schema.makeFilter((config) =>
      config.leaseReads && !config.checkQuorum
        ? "leaseReads requires checkQuorum: without it followers do not protect the leader, and a lease has no effect"
        : undefined
    )
  )
) {}
