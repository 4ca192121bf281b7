/** The options of `layerJobs`, and their validation. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import { InvalidOptions } from "../../../RaftConfig.ts"
import type { Tagged } from "../../machines/model/Handler.ts"
import type * as JobRunner from "../../machines/schedule/JobRunner.ts"
import type { Lane } from "../../machines/schedule/Lane.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"

export interface JobsOptions<Job = Tagged> {
  /** How many jobs with the same name run at a time: one number, or numbers by name. Default: 16. */
  readonly concurrency?: number | { readonly [Name in Extract<Job, Tagged>["_tag"]]?: number } | undefined
  /**
   * By name, a function that puts a job's payload into a lane, such as its tenant. The lanes share the name's
   * `concurrency` evenly. If the function throws or returns no lane, the job's attempt fails. Keep it pure
   * and quick: any node may call it, and if it hangs or ends the process, it does so on every leader.
   */
  readonly lanes?:
    | { readonly [J in Extract<Job, Tagged> as J["_tag"]]?: (payload: Omit<J, "_tag">) => Lane }
    | undefined
  /**
   * How long running jobs may take to finish after SIGTERM, or when the layer closes (except with in-memory
   * storage). Default: 5 seconds.
   */
  readonly gracePeriod?: Duration.Input | undefined
}

export type LaneFunctions<Job> = NonNullable<JobsOptions<Job>["lanes"]>

/**
 * Refuses a misspelt name in the option `lanes`, whose inferred type is `Lanes`. TypeScript doesn't check a
 * callback's result for excess properties, so `{ key, limt: 4 }` would otherwise pass for a `Lane`.
 */
export type CheckLanes<Lanes, Job> = {
  readonly [Name in keyof Lanes]: Name extends keyof LaneFunctions<Job>
    ? RefuseFields<Exclude<ReturnedField<Lanes[Name]>, keyof Lane>>
    : "no such job"
}

type ReturnedField<Fn> = Fn extends (payload: never) => infer Returned ? FieldOf<Returned> : never

/** The fields of all members of a union. `any` and records have no known fields. */
type FieldOf<A> = A extends unknown ? (string extends keyof A ? never : keyof A) : never

/** A type that no function has, and that names the fields in the compiler's error, unless there are none. */
type RefuseFields<Field> = [Field] extends [never] ? unknown : `a lane has no field ${Field & string}`

const defaultConcurrency = 16
const Concurrency = OptionSchema.integer(1, 10_000)

const schema = OptionSchema.struct<JobsOptions>()({
  concurrency: Schema.optional(Schema.Unknown),
  lanes: Schema.optional(Schema.Record(Schema.String, OptionSchema.Callback)),
  gracePeriodMillis: OptionSchema.withDefault(OptionSchema.expiry("seconds"), "5 seconds")
})

// A union of these two would report a wrong number as a mismatch of both.
const forAllNames = Schema.Struct({ concurrency: OptionSchema.withDefault(Concurrency, defaultConcurrency) })
const byName = Schema.Struct({ concurrency: Schema.Record(Schema.String, Concurrency) })

export const decodeJobsOptions = Effect.fnUntraced(function* (
  jobNames: ReadonlyArray<string>,
  options: JobsOptions | undefined
): Effect.fn.Return<Omit<JobRunner.Options, "handlers">, InvalidOptions> {
  const { concurrency: given, gracePeriodMillis, lanes = {} } = yield* OptionSchema.decode(schema, options)
  const { concurrency } = Predicate.isObject(given)
    ? yield* OptionSchema.decode(byName, { concurrency: given })
    : yield* OptionSchema.decode(forAllNames, { concurrency: given })
  const limits = new Map(
    typeof concurrency === "number"
      ? jobNames.map((name) => [name, concurrency])
      : Object.entries(concurrency)
  )

  for (const [option, names] of Object.entries({
    concurrency: [...limits.keys()],
    lanes: Object.keys(lanes)
  })) {
    const unknown = names.find((name) => !jobNames.includes(name))
    if (unknown !== undefined)
      return yield* new InvalidOptions({
        option,
        detail: `there is no job ${unknown}; expected one of: ${jobNames.join(", ")}`
      })
  }
  return {
    concurrencyOf: (name) => limits.get(name) ?? defaultConcurrency,
    lanes: new Map(Object.entries(lanes as Record<string, (payload: object) => unknown>)),
    gracePeriodMillis
  }
})
