/** All reasons, and the groups of them that tell where and when a retry can succeed. */
import * as Schema from "effect/Schema"
import {
  Lagging,
  MachineNotActive,
  MigrationPending,
  NoLeader,
  NotLeader,
  OutcomeUnknown,
  Overloaded,
  QueryStalled,
  ApiMismatch,
  Unreachable,
  VersionNotActive
} from "./Unavailable.ts"
import {
  AccessDenied,
  AnswerTooLarge,
  CommandFailed,
  CommandTooLarge,
  Compacted,
  Forbidden,
  InvalidArgument,
  InvalidCommand,
  InvalidQuery,
  InvalidReply,
  QueryTooExpensive,
  QuotaExceeded
} from "./Calls.ts"
import { AlreadyAcknowledged, IdempotencyKeyReused, SessionExpired, StaleToken } from "./Sessions.ts"
import { MembershipRejected, TransferFailed } from "./Administration.ts"
import {
  BinaryTooOld,
  DuplicateNode,
  EngineMismatch,
  InvariantBroken,
  MachineFailure,
  MigrationChanged,
  MigrationFailed,
  ShuttingDown,
  StorageFailure
} from "./Stops.ts"
import { HistoryChanged, StateDiverged } from "./Divergence.ts"
import type { RunningMigration } from "../model/RunningMigration.ts"

/**
 * The reasons of a `RaftError`, to be told apart by `_tag`.
 *
 * @category models
 * @since 0.1.0
 */
export const RaftErrorReason = Schema.Union([
  NotLeader,
  NoLeader,
  OutcomeUnknown,
  Overloaded,
  CommandTooLarge,
  InvalidCommand,
  Forbidden,
  MembershipRejected,
  TransferFailed,
  InvalidQuery,
  AnswerTooLarge,
  Unreachable,
  SessionExpired,
  AlreadyAcknowledged,
  StaleToken,
  VersionNotActive,
  MachineNotActive,
  Compacted,
  ShuttingDown,
  StorageFailure,
  CommandFailed,
  MachineFailure,
  BinaryTooOld,
  StateDiverged,
  HistoryChanged,
  DuplicateNode,
  InvariantBroken,
  Lagging,
  AccessDenied,
  InvalidArgument,
  QueryTooExpensive,
  QueryStalled,
  QuotaExceeded,
  ApiMismatch,
  InvalidReply,
  MigrationPending,
  MigrationFailed,
  MigrationChanged,
  IdempotencyKeyReused,
  EngineMismatch
])
export type RaftErrorReason = typeof RaftErrorReason.Type

const stopReasons = [
  ShuttingDown,
  StorageFailure,
  MachineFailure,
  DuplicateNode,
  InvariantBroken,
  BinaryTooOld,
  MigrationFailed,
  MigrationChanged,
  EngineMismatch,
  StateDiverged,
  HistoryChanged
] as const

/** Whether a node has stopped for this reason, so that a retry can succeed only at another one. */
export const isStopReason = (reason: unknown): reason is InstanceType<(typeof stopReasons)[number]> =>
  stopReasons.some((Reason) => reason instanceof Reason)

/** Whether the node that was asked is the obstacle, so that another node may serve the call at once. */
export const isNodeFault = (reason: RaftErrorReason): boolean =>
  isStopReason(reason) ||
  [NotLeader, NoLeader, Lagging, OutcomeUnknown, MigrationPending].some((Reason) => reason instanceof Reason)

/** The running migration because of which a call has failed. */
export const migrationOf = (reason: RaftErrorReason): RunningMigration | undefined =>
  reason._tag === "Overloaded" || reason._tag === "OutcomeUnknown" || reason._tag === "MigrationPending"
    ? reason.migration
    : undefined

/** Names a running migration as the cause of a write that has waited for too long. The kind and the outcome stay the same. */
export function withMigration(reason: Overloaded, migration: RunningMigration | undefined): Overloaded
export function withMigration(reason: OutcomeUnknown, migration: RunningMigration | undefined): OutcomeUnknown
export function withMigration(
  reason: RaftErrorReason,
  migration: RunningMigration | undefined
): RaftErrorReason
export function withMigration(
  reason: RaftErrorReason,
  migration: RunningMigration | undefined
): RaftErrorReason {
  if (migration === undefined) return reason
  if (reason._tag === "Overloaded")
    return new Overloaded({ bound: reason.bound, limit: reason.limit, migration })
  if (reason._tag !== "OutcomeUnknown") return reason
  const { detail, index, term } = reason
  const position = index === undefined || term === undefined ? {} : { index, term }
  return new OutcomeUnknown({ ...position, detail, migration })
}

/** Whether a retry has to wait for a rollout, which can take much longer than a call. */
export const awaitsRollout = (reason: RaftErrorReason): boolean =>
  [VersionNotActive, MachineNotActive, MigrationPending].some((Reason) => reason instanceof Reason)
