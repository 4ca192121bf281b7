import * as Schema from "effect/Schema"
import { natural, positive, ResolvedConfig, setting } from "../../raft/model/ResolvedConfig.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"

/** The settings of the machines that are options. `RaftConfig` describes them. */
export const machineSettings = {
  sessionTimeoutMillis: setting(OptionSchema.Millis, 60_000),
  consistencyCheckIntervalMillis: setting(OptionSchema.Millis, 600_000),
  maxMachineVersion: natural(Number.MAX_SAFE_INTEGER),
  diskQuotaBytes: Schema.optionalKey(OptionSchema.Bytes),
  memoryQuotaBytes: Schema.optionalKey(OptionSchema.Bytes),
  maxLiveQueryBytes: setting(OptionSchema.Bytes, 128 * 1024 * 1024)
}

/**
 * The settings of a node with state machines, as numbers: those of Raft, and those of the tiers above it.
 */
export class MachineConfig extends ResolvedConfig.extend<MachineConfig>("effect-raft/MachineConfig")({
  ...machineSettings,
  /** Pending requests of one remote client's connection. Further ones fail with `Overloaded`. */
  maxClientRequests: positive(8192),
  /**
   * Streams of one remote client's connection, and the live queries of its pages. Further ones fail with
   * `Overloaded`. All users of a web process share them.
   */
  maxClientStreams: positive(65_536),
  /**
   * Sessions of one state machine. At the limit, opening one fails with `Overloaded`. The clients' share is
   * over twice the 10,000 connections of a port, because the session of a crashed client stays until it
   * expires.
   */
  maxSessions: positive(24_000),
  /**
   * Pending commands of one session. Further ones fail with `Overloaded`; clients wait for capacity first.
   */
  maxSessionReplies: positive(4096),
  /**
   * Bytes of replies that are kept for a session until its client acknowledges them. At the limit, only the
   * lowest pending command is applied, and others fail with `Overloaded`. A client sends them again later.
   */
  maxSessionReplyBytes: positive(64 * 1024)
}) {}
