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

/** Whether a retry has to wait for a rollout, which can take much longer than a call. */
export const awaitsRollout = (reason: RaftErrorReason): boolean =>
  [VersionNotActive, MachineNotActive, MigrationPending].some((Reason) => reason instanceof Reason)
