/**
 * The error that all public calls fail with, and the functions that create it.
 *
 * Inside a node, a call fails with a _specific reason_, such as `NoLeader` or `CommandTooLarge` (see
 * `Reason.ts`). A public method wraps that reason in a `RaftError`. If the reason belongs to a _group_, it is
 * first wrapped in that group, so that callers have fewer cases to handle:
 *
 *     RaftError { reason: NoLeader }
 *     RaftError { reason: ReasonGroup { _tag: "InvalidInput", cause: CommandTooLarge } }
 *
 * In this file, the type parameter `R` is the union of the reasons and groups that one method declares.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { isStop, type Outcome, type Reason, type Stop } from "./Reason.ts"

/**
 * A group of reasons that callers handle in the same way. `cause` is the specific reason, and supplies
 * `message`, `outcome` and `isRetryable`.
 *
 * @since 0.1.0
 * @category errors
 */
export class ReasonGroup<Cause extends Reason<string>> extends Data.Error<{
  readonly _tag: Cause["group"]
  readonly cause: Cause
}> {
  /** A group is itself a `Reason`, but never belongs to another group. */
  declare readonly group: undefined

  override get name(): string {
    return this._tag
  }

  override get message(): string {
    return this.cause.message
  }

  get outcome(): Outcome {
    return this.cause.outcome
  }

  get isRetryable(): boolean {
    return this.cause.isRetryable
  }
}

/**
 * The error of a call that can fail with the reasons `R`.
 *
 * @since 0.1.0
 * @category errors
 */
export class RaftError<R extends Reason> extends Data.TaggedError("RaftError")<{ readonly reason: R }> {
  /** What went wrong. Tell the reasons apart by `_tag`. */
  declare readonly reason: R

  override get message(): string {
    return this.reason.message
  }

  /**
   * The value that a handler threw, with its stack trace. It is available only in the process that ran the
   * handler, and is never sent to another process.
   */
  override get cause(): unknown {
    return specificOf<Reason>(this.reason).cause
  }

  /** Whether the command may have taken effect. */
  get outcome(): Outcome {
    return this.reason.outcome
  }

  /**
   * Whether the same call may succeed later or on another node. That does not make a retry safe: if `outcome`
   * is "unknown", retry a command only with the `idempotencyKey` of its first attempt, or it may be applied
   * twice.
   */
  get isRetryable(): boolean {
    return this.reason.isRetryable
  }
}

/** The specific reasons in `R`: each group is replaced by its causes. */
type Specific<R> = R extends ReasonGroup<infer Cause> ? Cause : R

/**
 * The specific reasons that may be turned into a `RaftError<R>`. Any `Stop` is accepted, because every `R`
 * includes the group `NodeStopped`, whose causes depend on the node's application.
 */
type AllowedReason<R extends Reason> = NoInfer<Specific<R>> | Stop

/** Wraps a specific reason in its group. A reason that has no group is returned as it is. */
export const toGroup = <R extends Reason>(reason: AllowedReason<R>): R =>
  (reason.group === undefined
    ? reason
    : new ReasonGroup({ _tag: reason.group, cause: reason as Reason<string> })) as R

export const fromReason = <R extends Reason>(reason: AllowedReason<R>): RaftError<R> =>
  new RaftError({ reason: toGroup<R>(reason) })

/**
 * Makes a call fail with a `RaftError` instead of a specific reason. This does not compile if the call can
 * fail with a reason that is missing from `R`.
 */
export const toRaftError = <A, R extends Reason>(
  call: Effect.Effect<A, AllowedReason<R>>
): Effect.Effect<A, RaftError<R>> => Effect.mapErrorEager(call, fromReason<R>)

/**
 * Creates a variant of `toRaftError` that checks the reason at run time, for methods that propose a command.
 * A proposal can also fail with the application's reasons, so its error type is just `Reason`, and the
 * compiler cannot check it.
 *
 * A reason that is neither a `Stop` nor an instance of one of `declaredClasses` becomes a defect. So an
 * incomplete `R` fails the fuzzer, and any test that meets the missing reason.
 */
export const assertReasons = <R extends Reason>(
  declaredClasses: ReadonlyArray<new (...args: never) => AllowedReason<R>>
) => {
  const isDeclared = (reason: Reason): reason is AllowedReason<R> =>
    isStop(reason) || declaredClasses.some((Class) => reason instanceof Class)
  const failOrDie = (reason: Reason) =>
    isDeclared(reason) ? Effect.fail(fromReason<R>(reason)) : Effect.die(reason)
  return <A>(call: Effect.Effect<A, Reason>): Effect.Effect<A, RaftError<R>> => Effect.catch(call, failOrDie)
}

/**
 * Returns the `cause` if the reason is a group, and otherwise the reason itself. Use it to distinguish all
 * cases in one `switch`, or to label a metric.
 *
 * @since 0.1.0
 * @category functions
 */
export const specificOf = <R extends Reason>(reason: R): Specific<R> =>
  (reason instanceof ReasonGroup ? reason.cause : reason) as Specific<R>
