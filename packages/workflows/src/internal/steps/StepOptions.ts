/** The options of `Step.make` and `Step.wait`, with their defaults and limits. */
import { JobPolicy, OptionSchema } from "@effect-raft/core/unstable"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

/**
 * The options of `Step.make`.
 *
 * @since 0.1.0
 * @category options
 */
export interface Options<Success extends Schema.Top, Error extends Schema.Top, UndoServices> {
  /** The Schema of the step's value. Default: none, so the value is dropped. */
  readonly success?: Success | undefined
  /**
   * The Schema of the errors that are a result, such as a declined card. They are saved, and the workflow
   * gets them. Default: none, so every error is retried.
   */
  readonly error?: Error | undefined
  /**
   * Undoes the step when the workflow fails or is interrupted, or succeeds although this step has no result.
   * **It must also be right if the step has done nothing, or only a part of its work.** It runs as the step
   * "undo NAME", with this step's `backoff` and `timeout`. Don't use it inside another step or
   * `DurableDeferred.raceAll`, where a replay would lose it. Inside a compensation, it is ignored.
   *
   * An undo is attempted until it succeeds, even after a `PermanentFailure`, and the workflow can't end
   * before that. From `maxAttempts` on, its failures are logged as errors. If it has to wait for a child, a
   * job, a timer or a signal, that counts as a failed attempt, and it runs again after the backoff.
   */
  readonly undo?: Effect.Effect<unknown, unknown, UndoServices> | undefined
  /**
   * Whether an interrupt cuts off a running attempt. Use it for work that may be left half done. Default:
   * false.
   */
  readonly abortable?: boolean | undefined
  /**
   * The number of the last attempt, at least 2. The count begins again on another runner. Default: 20, which
   * take about 7 hours with the default backoff.
   */
  readonly maxAttempts?: number | undefined
  /**
   * The delay after the first failed attempt. It doubles with each further failure, up to an hour or to this
   * value if that is greater, minus random jitter of up to a quarter. Default: 1 second.
   */
  readonly backoff?: Duration.Input | undefined
  /** An attempt that takes longer is interrupted and counts as failed. Default: 5 minutes. */
  readonly timeout?: Duration.Input | undefined
}

/** How often and for how long a step is attempted. */
export interface Policy {
  readonly maxAttempts: number
  readonly backoffMillis: number
  readonly timeoutMillis: number
}

const MaxAttempts = OptionSchema.number(
  `an integer from 2 to ${JobPolicy.highestMaxAttempts}, because any step runs again if its runner stops. ` +
    "For work that must start at most once, use a job with maxAttempts: 1",
  (count) => Number.isInteger(count) && count >= 2 && count <= JobPolicy.highestMaxAttempts
)

const OptionalSchema = Schema.optional(OptionSchema.opaque("a Schema", Schema.isSchema))

const stepSchema = OptionSchema.struct<Options<Schema.Top, Schema.Top, unknown>>()({
  success: OptionalSchema,
  error: OptionalSchema,
  undo: Schema.optional(OptionSchema.opaque("an Effect", Effect.isEffect)),
  abortable: Schema.optional(Schema.Boolean),
  maxAttempts: OptionSchema.withDefault(MaxAttempts, JobPolicy.defaultMaxAttempts),
  ...JobPolicy.durationFields
})

/** Throws `InvalidOptions` if any option of the step is invalid. */
export const toPolicy = (name: string, options: unknown): Policy =>
  OptionSchema.decodeOrThrow(stepSchema, options, `Step.make("${name}")`)

/**
 * The options of `Step.wait`.
 *
 * @since 0.1.0
 * @category options
 */
export interface WaitOptions {
  /**
   * The finite time from the start of the wait to its deadline. With zero or less, only a value that is
   * already there counts. A wait that has begun keeps its timeout, even if a release changes this option.
   */
  readonly timeout: Duration.Input
  /**
   * The name under which the wait is saved. To wait for the same deferred again, give each wait its own.
   * **Don't split one deadline into two waits,** as around a reminder: the second begins only when a runner
   * wakes the workflow, so an outage would extend the deadline. Default: the deferred's name.
   */
  readonly name?: string | undefined
}

/** It may be zero or negative, because the time that is left until a date often is. */
const WaitMillis = OptionSchema.millis(
  'a finite duration such as "2 days". To wait without a deadline, use DurableDeferred.await',
  Number.isSafeInteger
)

const waitSchema = OptionSchema.struct<WaitOptions>()({
  timeoutMillis: OptionSchema.expiry("seconds", WaitMillis),
  name: Schema.optional(OptionSchema.string("a name that is not empty"))
})

/** Throws `InvalidOptions` if any option of the wait is invalid. */
export const resolveWait = (
  deferredName: string,
  options: unknown
): { readonly name: string; readonly timeoutMillis: number } => ({
  name: deferredName,
  ...OptionSchema.decodeOrThrow(waitSchema, options, `Step.wait(${deferredName})`)
})
