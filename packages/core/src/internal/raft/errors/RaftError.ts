/** The error of all calls, and the groups into which it sorts the specific reasons. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type { Outcome, Reason } from "./Reason.ts"

/**
 * One reason that stands for several which a caller treats alike. `cause` is the specific one, and `message`, `outcome` and
 * `isRetryable` are those of the cause.
 *
 * @category errors
 * @since 0.1.0
 */
export class ReasonGroup<Cause extends Reason<string>> extends Data.Error<{
  readonly _tag: Cause["group"]
  readonly cause: Cause
}> {
  /** A group is in no further group. */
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
 * @category errors
 * @since 0.1.0
 */
export class RaftError<R extends Reason> extends Data.TaggedError("RaftError")<{ readonly reason: R }> {
  /** What has happened. Tell the reasons apart by `_tag`. */
  declare readonly reason: R

  override get message(): string {
    return this.reason.message
  }

  /** What a handler has thrown, with its stack trace. Only in the process that has run it; it is never sent to another. */
  override get cause(): unknown {
    return specificOf<Reason>(this.reason).cause
  }

  /** Whether the command may have taken effect. */
  get outcome(): Outcome {
    return this.reason.outcome
  }

  /**
   * Whether the same call may succeed later or at another node. That does not make a retry safe: if `outcome` is "unknown",
   * retry a command only with the `idempotencyKey` of its first attempt, or it may be applied twice.
   */
  get isRetryable(): boolean {
    return this.reason.isRetryable
  }
}

/** Puts a specific reason into its group, if it has one. */
export const toGroup = (cause: Reason): Reason =>
  cause.group === undefined ? cause : new ReasonGroup({ _tag: cause.group, cause: cause as Reason<string> })

/** Raft cannot know the reasons of its application, so the method that returns the error declares `R`. */
export const fromReason = <R extends Reason>(reason: Reason): RaftError<R> =>
  new RaftError({ reason: toGroup(reason) as R })

export const toRaftError = <A, R extends Reason>(
  call: Effect.Effect<A, Reason>
): Effect.Effect<A, RaftError<R>> => Effect.mapErrorEager(call, fromReason<R>)

type Specific<R> = R extends ReasonGroup<infer Cause> ? Cause : R

/**
 * The `cause` of a reason that is a group, and any other reason itself. Use it to tell all situations apart in one `switch`, or
 * to label a metric.
 *
 * @category functions
 * @since 0.1.0
 */
export const specificOf = <R extends Reason>(reason: R): Specific<R> =>
  (reason instanceof ReasonGroup ? reason.cause : reason) as Specific<R>
