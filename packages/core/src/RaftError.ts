/**
 * The error that any call to a Raft cluster can fail with.
 *
 * There is one error type, `RaftError`, with a tagged `reason`. Handle one reason with
 * `Effect.catchReason("RaftError", "Overloaded", ...)`. To handle all of them, you need only two properties:
 * `isRetryable` says whether the same call may succeed later, and `outcome` whether the command may have
 * taken effect.
 *
 * A reason has its own tag only if a caller would do something different about it. Four reasons are _groups_
 * of situations that call for the same response: `InvalidInput`, `Denied`, `RolloutPending` and
 * `NodeStopped`. The `cause` of a group is the _specific reason_, which says exactly what happened.
 *
 * @since 0.1.0
 */
import type { Compacted } from "./internal/machines/errors/MethodErrors.ts"
import type { RaftErrorReason, SpecificReason } from "./internal/machines/errors/Reasons.ts"
import type {
  MembershipRejected,
  SnapshotFailed,
  TransferFailed
} from "./internal/raft/errors/AdminErrors.ts"
import * as Generic from "./internal/raft/errors/RaftError.ts"

export {
  AccessDenied,
  Compacted,
  Forbidden,
  InvalidCommand,
  InvalidQuery,
  InvalidReply,
  QueryTooExpensive,
  QuotaExceeded
} from "./internal/machines/errors/MethodErrors.ts"
export { HistoryChanged, StateDiverged } from "./internal/machines/errors/Divergence.ts"
export {
  type Denied,
  type InvalidInput,
  type NodeStopped,
  RaftErrorReason,
  RaftErrorSchema,
  type RolloutPending,
  SpecificReason
} from "./internal/machines/errors/Reasons.ts"
export { AnswerTooLarge, QueryStalled, Unreachable } from "./internal/machines/errors/Remote.ts"
export {
  ApiMismatch,
  MachineNotActive,
  MigrationPending,
  VersionNotActive
} from "./internal/machines/errors/Rollout.ts"
export {
  AlreadyAcknowledged,
  IdempotencyKeyReused,
  SessionExpired,
  StaleToken
} from "./internal/machines/errors/Sessions.ts"
export {
  BinaryTooOld,
  EngineMismatch,
  IncompatibleSchema,
  MigrationChanged,
  MigrationFailed
} from "./internal/machines/errors/Incompatible.ts"
export { MembershipRejected, SnapshotFailed, TransferFailed } from "./internal/raft/errors/AdminErrors.ts"
export { CommandFailed, CommandTooLarge, InvalidArgument } from "./internal/raft/errors/CallErrors.ts"
export { type ReasonGroup, specificOf } from "./internal/raft/errors/RaftError.ts"
export type { Outcome } from "./internal/raft/errors/Reason.ts"
export {
  DuplicateNode,
  InvariantBroken,
  MachineFailure,
  ShuttingDown,
  StorageFailure
} from "./internal/raft/errors/Stops.ts"
export {
  Lagging,
  NoLeader,
  NotLeader,
  OutcomeUnknown,
  Overloaded
} from "./internal/raft/errors/Unavailable.ts"

/**
 * The reasons with which a state machine's methods never fail. Each appears in the error type of only one
 * method: `changeMembership`, `transferLeadership`, `takeSnapshot` and `committed`, respectively.
 */
type OtherReason = MembershipRejected | TransferFailed | SnapshotFailed | Compacted

/**
 * The error that any call can fail with. `reason` says what happened, and `outcome` whether the command may
 * have taken effect. By default, `Reason` covers everything that a state machine's methods can fail with.
 *
 * **Example**
 *
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const increment = Effect.gen(function* () {
 *   const counter = yield* Counter
 *   yield* counter.Increment()
 * }).pipe(
 *   Effect.catchTag("RaftError", (error) =>
 *     error.outcome === "unknown"
 *       ? Effect.logWarning(`The counter may have been incremented: ${error.message}`)
 *       : Effect.fail(error)
 *   )
 * )
 * ```
 *
 * @since 0.1.0
 * @category errors
 */
export type RaftError<Reason extends AnyReason = RaftErrorReason> = Generic.RaftError<Reason>

// The class is defined in the Raft layer, which doesn't know the reasons of state machines. This is the same
// class, with a type that lists all reasons, so that `instanceof` narrows to `AnyRaftError`.
export const RaftError: {
  readonly prototype: AnyRaftError
  new <Reason extends AnyReason>(fields: { readonly reason: Reason }): RaftError<Reason>
} = Generic.RaftError

/**
 * Every reason that a method can fail with, including administrative methods.
 *
 * @since 0.1.0
 * @category models
 */
export type AnyReason = RaftErrorReason | OtherReason

/**
 * The error type of any method, including administrative methods.
 *
 * @since 0.1.0
 * @category errors
 */
export type AnyRaftError = RaftError<AnyReason>

/**
 * Creates a `RaftError` from a specific reason. If the reason belongs to a group, the error's `reason` is
 * that group, with the given reason as its `cause`.
 *
 * @since 0.1.0
 * @category functions
 */
export const fromReason = <Reason extends SpecificReason | OtherReason>(
  reason: Reason
): Generic.RaftError<RaftErrorReason | Extract<Reason, OtherReason>> =>
  // The type argument makes the compiler check that `AnyReason` covers every specific reason, directly or in
  // a group. The cast is needed because the compiler cannot see that the result has an `OtherReason` only if
  // that reason was passed in.
  Generic.fromReason<AnyReason>(reason) as Generic.RaftError<RaftErrorReason | Extract<Reason, OtherReason>>
