/**
 * The settings of a node with state machines, and their defaults. They extend Raft's own, which are in
 * `raft/model/ResolvedConfig.ts`. `setting`, `positive` and `natural` each take the default as their last
 * argument.
 */
import * as Schema from "effect/Schema"
import { natural, positive, ResolvedConfig, setting } from "../../raft/model/ResolvedConfig.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"

/** The settings that a user can change. They are documented in `RaftConfig`. */
export const machineSettings = {
  sessionTimeoutMillis: setting(OptionSchema.expiry("seconds"), 60_000),
  consistencyCheckIntervalMillis: setting(OptionSchema.Millis, 600_000),
  maxMachineVersion: natural(Number.MAX_SAFE_INTEGER),
  diskQuotaBytes: Schema.optionalKey(OptionSchema.Bytes),
  memoryQuotaBytes: Schema.optionalKey(OptionSchema.Bytes),
  maxLiveQueryBytes: setting(OptionSchema.Bytes, 128 * 1024 * 1024)
}

/**
 * All settings of a node, with the defaults filled in, and with durations and sizes converted to numbers. The
 * limits that are declared here directly are not part of `RaftConfig`, so users cannot change them.
 */
export class MachineConfig extends ResolvedConfig.extend<MachineConfig>("effect-raft/MachineConfig")({
  ...machineSettings,
  /** The most pending requests on one remote client's connection. Further ones fail with `Overloaded`. */
  maxClientRequests: positive(8192),
  /**
   * The most streams on one remote client's connection. Further ones fail with `Overloaded`. If the client is
   * a web server, each live query of its pages counts too, so all its users share this limit.
   */
  maxClientStreams: positive(65_536),
  /**
   * The most sessions of one state machine. At the limit, opening another fails with `Overloaded`.
   *
   * Remote clients may use seven eighths of them (see `makeClientOpen`). That is more than twice the 10,000
   * connections that the port for clients accepts at most, because a client that crashes and restarts opens a
   * new session while its old one stays until it expires.
   */
  maxSessions: positive(24_000),
  /**
   * The most pending commands of one session. Further ones fail with `Overloaded`, but a client first waits
   * for capacity.
   */
  maxSessionReplies: positive(4096),
  /**
   * The most bytes of replies that are kept for a session until its client acknowledges them. At the limit,
   * only the pending command with the lowest sequence number is applied. The others fail with `Overloaded`,
   * and the client sends them again later.
   */
  maxSessionReplyBytes: positive(64 * 1024)
}) {}
