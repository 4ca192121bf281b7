/** The error that all calls fail with, and the groups into which it sorts specific reasons. */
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
  /** Groups are not nested. */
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
   * The value that a handler threw, with its stack trace. Available only in the process that ran the handler;
   * it is never sent to another.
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

/**
 * Puts a specific reason into its group, if it has one. It must be one of `R`, or the cause of one. Every `R`
 * includes `NodeStopped`, whose causes depend on the node's application, so any `Stop` is accepted.
 */
export const toGroup = <R extends Reason>(cause: CauseOf<R>): R =>
  (cause.group === undefined
    ? cause
    : new ReasonGroup({ _tag: cause.group, cause: cause as Reason<string> })) as R

export const fromReason = <R extends Reason>(reason: CauseOf<R>): RaftError<R> =>
  new RaftError({ reason: toGroup<R>(reason) })

/** Does not compile if the call can fail with a reason that is missing from `R`. */
export const toRaftError = <A, R extends Reason>(
  call: Effect.Effect<A, CauseOf<R>>
): Effect.Effect<A, RaftError<R>> => Effect.mapErrorEager(call, fromReason<R>)

/**
 * `toRaftError` for a proposal. The compiler cannot check its reasons, because proposals also carry the
 * application's reasons. An unlisted reason becomes a defect, which fails the fuzzer and any test that hits
 * it.
 */
export const assertReasons = <R extends Reason>(
  classes: ReadonlyArray<new (...args: never) => CauseOf<R>>
) => {
  const isDeclared = (reason: Reason): reason is CauseOf<R> =>
    isStop(reason) || classes.some((Class) => reason instanceof Class)
  const check = (reason: Reason) =>
    isDeclared(reason) ? Effect.fail(fromReason<R>(reason)) : Effect.die(reason)
  return <A>(call: Effect.Effect<A, Reason>): Effect.Effect<A, RaftError<R>> => Effect.catch(call, check)
}

type CauseOf<R extends Reason> = NoInfer<Specific<R>> | Stop

type Specific<R> = R extends ReasonGroup<infer Cause> ? Cause : R

/**
 * Returns the `cause` if the reason is a group, and otherwise the reason itself. Use it to distinguish all
 * cases in one `switch`, or to label a metric.
 *
 * @since 0.1.0
 * @category functions
 */
export const specificOf = <R extends Reason>(reason: R): Specific<R> =>
  (reason instanceof ReasonGroup ? reason.cause : reason) as Specific<R>
