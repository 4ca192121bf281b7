/**
 * The settings of a Raft node, with their defaults and checks. In a `ResolvedConfig` the defaults are filled
 * in, and durations and sizes are plain numbers.
 *
 * Users can set those in `raftSettings`, `snapshotSettings` and `leaseSettings`, and the public module
 * `RaftConfig` describes them. The other settings are described here, and only tests change them.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../util/OptionSchema.ts"

/**
 * Gives a Schema a default, which applies when the config is constructed, but not when the user's options are
 * decoded. An omitted setting must stay absent after decoding, because nodes with a database and test
 * clusters fill in different defaults of their own.
 */
export const setting = <S extends Schema.Top & Schema.WithoutConstructorDefault>(
  schema: S,
  byDefault: S["~type.make.in"]
) => Schema.withConstructorDefault<S>(Effect.succeed(byDefault))(schema)

/** A setting that is an integer of at least 1. */
export const positive = (byDefault: number) => setting(OptionSchema.Count, byDefault)

/** A setting that is an integer of at least 0. */
export const natural = (byDefault: number) => setting(OptionSchema.integer(0), byDefault)

/**
 * A setting for the size of something that is sent in one message. It is at most 64 MiB, so that every
 * transport can send it.
 */
const messageBytes = (byDefault: number) => setting(OptionSchema.bytes(64 * 1024 * 1024), byDefault)

const onByDefault = setting(Schema.Boolean, true)

/** The settings that are options on every node. */
export const raftSettings = {
  electionTimeoutMillis: setting(OptionSchema.Millis, 500),
  heartbeatIntervalMillis: setting(OptionSchema.Millis, 100),
  maxUncommittedBytes: setting(OptionSchema.Bytes, 64 * 1024 * 1024),
  maxCommandBytes: messageBytes(1024 * 1024),
  snapshotTrailingEntries: natural(Number.MAX_SAFE_INTEGER),
  maxRetainedBytes: Schema.optional(OptionSchema.Bytes),
  requestTimeoutMillis: setting(OptionSchema.Millis, 3000)
}

/** Options for nodes on which Raft decides when to take a snapshot, and not the application. */
export const snapshotSettings = {
  snapshotEveryEntries: positive(1_000_000),
  snapshotEveryBytes: setting(OptionSchema.Bytes, 64 * 1024 * 1024)
}

/** Options for reads under the leader's lease, which only nodes with state machines have. */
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
    preVote: onByDefault,
    /**
     * Whether a leader that has lost contact with a quorum steps down after an election timeout (thesis,
     * 6.2), and voters ignore candidates while they hear from a leader (4.2.3).
     */
    checkQuorum: onByDefault,
    /**
     * The maximum size of an append message. A message can always hold one entry, even if that entry is
     * larger.
     */
    maxAppendBytes: messageBytes(512 * 1024),
    /** The maximum number of unacknowledged entries per follower. At the limit, the leader waits. */
    maxInflightEntries: positive(16_384),
    /** The maximum number of unacknowledged bytes per follower. At the limit, the leader waits. */
    maxInflightBytes: positive(8 * 1024 * 1024),
    /**
     * How many bytes of the committed log a learner may be missing when it becomes a voter. A learner that is
     * missing more is promoted only if it is less than an election timeout behind the leader. A new voter
     * that is far behind could not help to form a quorum (thesis, section 4.2.1).
     */
    maxPromotionLagBytes: natural(1024 * 1024),
    /**
     * How many proposals and reads may wait in the node's mailbox (`node/Mailbox`). Any more fail with
     * `Overloaded`.
     */
    maxQueuedRequests: positive(16_384),
    /**
     * How many messages from peers may wait in the mailbox. Any more are dropped, as a network might drop
     * them.
     */
    maxQueuedMessages: positive(16_384),
    /**
     * The smallest log whose size makes a snapshot due. Above this size, the threshold depends on the size of
     * the last snapshot, and `snapshotEveryBytes` caps it (see `snapshots/SnapshotPolicy`):
     *
     * - The log may grow to six times the snapshot's size, but only up to eight times this setting.
     * - Beyond that, it may grow to twice the snapshot's size.
     * - One second after the last entry, half the snapshot's size is enough.
     */
    snapshotAtLeastBytes: positive(2 * 1024 * 1024),
    /**
     * The maximum size of the entries that stay in memory after a snapshot has covered them (see
     * `consensus/Compaction`).
     */
    snapshotTrailingBytes: natural(16 * 1024 * 1024),
    /** The size of one chunk of a snapshot that is sent to a follower. */
    snapshotChunkBytes: messageBytes(256 * 1024)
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
