/**
 * A _lane_ is a group of the jobs with one name, such as those of one tenant, which has a limit and a rate of
 * its own. The application computes a job's lane from its payload, so nothing about lanes is stored, and they
 * also cover jobs that were scheduled before the application had any.
 *
 * `LanedJob.ts` calls the application's function, and `LaneSet.ts` orders the jobs.
 */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../util/OptionSchema.ts"

/**
 * The lane of a job. Each leader counts for itself, so `limit` and `perSecond` can be exceeded when the
 * leader changes.
 *
 * @since 0.1.0
 * @category models
 */
export interface Lane {
  /** Jobs with the same name and key share a lane. It may have 1,024 characters. Default: `""`. */
  readonly key?: string | undefined
  /** The job starts only while its lane runs fewer jobs than this. Default: no limit. */
  readonly limit?: number | undefined
  /** How many jobs of the lane start in a second. The starts are evenly spaced. Default: no limit. */
  readonly perSecond?: number | undefined
  /** Within the lane, a job with a higher number goes first. Default: 0. */
  readonly priority?: number | undefined
}

/** The key of `unknownLane`. No application can return it. */
export const unknownKey = Symbol("unknown lane")

export type LaneKey = string | typeof unknownKey

/** A `Lane` with its defaults filled in. */
export interface ResolvedLane {
  readonly key: LaneKey
  readonly limit: number
  readonly perSecond: number
  readonly priority: number
}

/** Where a job waits if the application has failed to compute its lane. When it starts, its attempt fails. */
export const unknownLane: ResolvedLane = {
  key: unknownKey,
  limit: Infinity,
  perSecond: Infinity,
  priority: 0
}

/**
 * Whether a lane stands for a _tenant_, whose jobs share their troubles. The lane with the default key does
 * not: it may have all jobs of the name, and only give them priorities.
 */
export const isTenantKey = (key: LaneKey | undefined): key is string => typeof key === "string" && key !== ""

const maxKeyLength = 1024

export const Key = OptionSchema.string(
  `a string of at most ${maxKeyLength} characters`,
  (key) => key.length <= maxKeyLength
)

const schema = OptionSchema.struct<Lane>()({
  key: Schema.optional(Key),
  limit: Schema.optional(
    OptionSchema.number(
      "a positive integer",
      (limit) => limit === Infinity || (Number.isInteger(limit) && limit > 0)
    )
  ),
  // The gap between two starts must fit into a timer.
  perSecond: Schema.optional(OptionSchema.number("a number of at least 0.000001", (rate) => rate >= 1e-6)),
  priority: Schema.optional(Schema.Finite)
})

/** Fills in the defaults of what the application's function has returned. Throws if that is not a lane. */
export const resolve = (returned: unknown): ResolvedLane => {
  // If the Promise rejected unobserved, the process would end.
  if (Predicate.isPromise(returned)) void Promise.allSettled([returned])
  // A Promise or an Effect has none of the fields, and would pass for a lane without a limit.
  if (!Predicate.isObject(returned) || Object.getPrototypeOf(returned) !== Object.prototype)
    throw new Error("it must synchronously return a plain object, such as { key: tenant, limit: 4 }")
  const lane = OptionSchema.decodeOrThrow(schema, returned)
  const { key = "", limit = Infinity, perSecond = Infinity, priority = 0 } = lane
  return { key, limit, perSecond, priority }
}
