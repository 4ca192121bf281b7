/**
 * The settings of a node as numbers, with their defaults and checks. The public module `RaftConfig` describes each.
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

export class ResolvedConfig extends Schema.Class<ResolvedConfig>("effect-raft/ResolvedConfig")(
  Schema.Struct({
    electionTimeoutMillis: positive(500),
    heartbeatIntervalMillis: positive(100),
    preVote: enabled,
    checkQuorum: enabled,
    leaseReads: Schema.Boolean.pipe(Schema.withConstructorDefault(Effect.succeed(false))),
    maxClockDriftPercent: natural(10),
    maxAppendBytes: sentBytes(512 * 1024),
    maxInflightEntries: positive(16_384),
    maxInflightBytes: positive(8 * 1024 * 1024),
    maxPromotionLagBytes: natural(1024 * 1024),
    maxUncommittedBytes: positive(64 * 1024 * 1024),
    maxQueuedRequests: positive(16_384),
    maxClientRequests: positive(8192),
    maxClientStreams: positive(1024),
    maxQueuedMessages: positive(16_384),
    maxCommandBytes: sentBytes(1024 * 1024),
    snapshotEveryEntries: positive(1_000_000),
    snapshotEveryBytes: positive(64 * 1024 * 1024),
    snapshotAtLeastBytes: positive(2 * 1024 * 1024),
    snapshotTrailingEntries: natural(10_000),
    snapshotTrailingBytes: natural(16 * 1024 * 1024),
    snapshotPieceBytes: sentBytes(256 * 1024),
    requestTimeoutMillis: positive(3000),
    sessionTimeoutMillis: positive(60_000),
    consistencyCheckIntervalMillis: positive(600_000),
    maxMachineVersion: natural(Number.MAX_SAFE_INTEGER),
    maxSessions: positive(4096),
    maxSessionReplies: positive(4096),
    maxSessionReplyBytes: positive(64 * 1024)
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
    ),
    Schema.makeFilter((config) =>
      config.maxClockDriftPercent < 100
        ? undefined
        : `maxClockDriftPercent must be below 100, got ${config.maxClockDriftPercent}`
    )
  )
) {}
