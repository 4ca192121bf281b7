/**
 * Lists all reasons with which a method of a state machine can fail, both Raft's and those of this folder,
 * and defines their Schemas. A failure has two forms:
 *
 * - Inside a node and on the wire, it is a `SpecificReason`, such as `CommandTooLarge`.
 * - A caller gets a `RaftErrorReason`. There, reasons that callers handle in the same way are wrapped in one
 *   of four _groups_, such as `InvalidInput`, whose `cause` is the specific reason.
 *
 * Each reason's base class decides its group (see `raft/errors/Reason.ts`). A new reason must be added to
 * `SpecificReason`, or it can't be sent to another process.
 */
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
  // Without a group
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
  // The group `InvalidInput`
  InvalidArgument,
  InvalidCommand,
  InvalidQuery,
  CommandTooLarge,
  IdempotencyKeyReused,
  // The group `Denied`
  AccessDenied,
  Forbidden,
  // The group `RolloutPending`
  VersionNotActive,
  MachineNotActive,
  MigrationPending,
  ApiMismatch,
  // The group `NodeStopped`
  ...raftStops,
  BinaryTooOld,
  MigrationFailed,
  MigrationChanged,
  EngineMismatch,
  StateDiverged,
  HistoryChanged
])
export type SpecificReason = typeof SpecificReason.Type

/** The specific reasons of a group. With `undefined`, those that belong to no group. */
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
const isRaftErrorReason = (value: unknown): value is RaftErrorReason =>
  isSpecific(value instanceof ReasonGroup ? value.cause : value)

// The encoded form has no groups. Decoding wraps a specific reason in its group, and encoding unwraps it.
export const RaftErrorReason = SpecificReason.pipe(
  Schema.decodeTo(
    Schema.declare(isRaftErrorReason, { expected: "a reason of a state machine's method" }),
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

/** The reasons, other than a stop, that say something about one node and not about the call. */
const nodeFaultClasses = [NotLeader, NoLeader, Lagging, OutcomeUnknown, MigrationPending]

/**
 * Whether the cause of a failure lies with the node that was asked, so that another node may be able to serve
 * the call at once. That does not make it safe to send a command again: check the reason's `outcome` first.
 */
export const isNodeFault = (reason: Reason): boolean => {
  const specific = specificOf(reason)
  return isStop(specific) || nodeFaultClasses.some((Class) => specific instanceof Class)
}
