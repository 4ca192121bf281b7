/** Validates the options of `Step.make` and `Step.wait`, and fills in their defaults. */
import { JobPolicy, OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Options, WaitOptions } from "../../Step.ts"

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
