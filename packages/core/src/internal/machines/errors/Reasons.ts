/** All reasons with which a method of a state machine can fail, their groups, and their Schemas. */
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { CommandFailed, CommandTooLarge, InvalidArgument } from "../../raft/errors/CallErrors.ts"
import { RaftError, ReasonGroup, specificOf, toGroup } from "../../raft/errors/RaftError.ts"
import { isStop, type Reason } from "../../raft/errors/Reason.ts"
import { raftStops } from "../../raft/errors/Stops.ts"
import { Lagging, NoLeader, NotLeader, OutcomeUnknown, Overloaded } from "../../raft/errors/Unavailable.ts"
import {
  AccessDenied,
  Forbidden,
  InvalidCommand,
  InvalidQuery,
  InvalidReply,
  QueryTooExpensive,
  QuotaExceeded
} from "./MethodErrors.ts"
import { HistoryChanged, StateDiverged } from "./Divergence.ts"
import { AnswerTooLarge, QueryStalled, Unreachable } from "./Remote.ts"
import { ApiMismatch, MachineNotActive, MigrationPending, VersionNotActive } from "./Rollout.ts"
import { AlreadyAcknowledged, IdempotencyKeyReused, SessionExpired, StaleToken } from "./Sessions.ts"
import { BinaryTooOld, EngineMismatch, MigrationChanged, MigrationFailed } from "./Incompatible.ts"

/**
 * Exactly what happened: the `cause` of a reason that is a group, or any other reason. Transports carry
 * these.
 *
 * @since 0.1.0
 * @category models
 */
export const SpecificReason = Schema.Union([
  NotLeader,
  NoLeader,
  Unreachable,
  Lagging,
  Overloaded,
  OutcomeUnknown,
  SessionExpired,
  AlreadyAcknowledged,
  StaleToken,
  CommandFailed,
  InvalidReply,
  AnswerTooLarge,
  QueryTooExpensive,
  QueryStalled,
  QuotaExceeded,
  // InvalidInput
  InvalidArgument,
  InvalidCommand,
  InvalidQuery,
  CommandTooLarge,
  IdempotencyKeyReused,
  // Denied
  AccessDenied,
  Forbidden,
  // RolloutPending
  VersionNotActive,
  MachineNotActive,
  MigrationPending,
  ApiMismatch,
  // NodeStopped
  ...raftStops,
  BinaryTooOld,
  MigrationFailed,
  MigrationChanged,
  EngineMismatch,
  StateDiverged,
  HistoryChanged
])
export type SpecificReason = typeof SpecificReason.Type

type InGroup<Group> = Extract<SpecificReason, { readonly group: Group }>

/**
 * The call itself is wrong, and would fail again. It had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export type InvalidInput = ReasonGroup<InGroup<"InvalidInput">>

/**
 * The caller, or its client's certificate, is not allowed to make the call. It had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export type Denied = ReasonGroup<InGroup<"Denied">>

/**
 * The call needs a release that is not fully rolled out in the cluster. It had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export type RolloutPending = ReasonGroup<InGroup<"RolloutPending">>

/**
 * The node is shutting down, or has stopped because of a failure. Another node may serve the call.
 *
 * @since 0.1.0
 * @category errors
 */
export type NodeStopped = ReasonGroup<InGroup<"NodeStopped">>

/**
 * The reasons that a state machine's methods can fail with, discriminated by `_tag`.
 *
 * @since 0.1.0
 * @category models
 */
export type RaftErrorReason = InGroup<undefined> | InvalidInput | Denied | RolloutPending | NodeStopped

const isSpecific = Schema.is(SpecificReason)
const isReason = (value: unknown): value is RaftErrorReason =>
  isSpecific(value instanceof ReasonGroup ? value.cause : value)

export const RaftErrorReason = SpecificReason.pipe(
  Schema.decodeTo(
    Schema.declare(isReason, { expected: "a reason of a state machine's method" }),
    SchemaTransformation.transform({
      decode: (reason): RaftErrorReason => toGroup<RaftErrorReason>(reason),
      encode: (reason): SpecificReason => specificOf(reason)
    })
  )
)

/**
 * The Schema of a method's `RaftError`, for example to declare it as the error of an RPC or of an activity.
 *
 * @since 0.1.0
 * @category schemas
 */
export const RaftErrorSchema = Schema.TaggedStruct("RaftError", { reason: RaftErrorReason }).pipe(
  Schema.decodeTo(
    Schema.declare((value): value is RaftError<RaftErrorReason> => value instanceof RaftError),
    SchemaTransformation.transform({
      decode: ({ reason }) => new RaftError({ reason }),
      encode: ({ _tag, reason }) => ({ _tag, reason })
    })
  )
)

/** Whether the node that was asked is the cause, so that another node may serve the call at once. */
export const isNodeFault = (reason: Reason): boolean =>
  isStop(specificOf(reason)) ||
  [NotLeader, NoLeader, Lagging, OutcomeUnknown, MigrationPending].some(
    (Class) => specificOf(reason) instanceof Class
  )
