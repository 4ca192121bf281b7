/**
 * The Schemas of the options and ranges that the store's methods take. `get` leaves its options to the state
 * machine's query.
 */
import { InvalidArgument } from "@effect-raft/core/RaftError"
import type { Consistency } from "@effect-raft/core/StateMachine"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { WatchOptions } from "./Changes.ts"
import * as Errors from "./Errors.ts"
import type { RangeOptions } from "./TxnTypes.ts"
import { sortFields } from "./machine/RangeRequest.ts"
import { isRevision, isStateRevision } from "./store/Entry.ts"
import * as KeyRange from "./store/KeyRange.ts"
import * as LeaseId from "./store/LeaseId.ts"

/** Decodes the argument `name` of a method, or fails with `InvalidInput`. */
export const decode = <A>(
  method: string,
  schema: Schema.ConstraintDecoder<A>,
  given: unknown,
  name = "options"
) =>
  Effect.mapErrorEager(OptionSchema.decode(schema, given, name), ({ message: detail }) =>
    Errors.invalidInput(new InvalidArgument({ method, detail }))
  )

const flag = Schema.optional(Schema.Boolean)
const consistency = Schema.optional(Schema.Literals(["linearizable", "lease", "stale"]))
const revision = (advice = "") =>
  OptionSchema.number(`a revision, which is a positive integer${advice}`, isRevision)
const stateRevision = Schema.optional(
  OptionSchema.number("a positive integer, or 0 for the state before the first write", isStateRevision)
)
const expected = "a signed 64-bit bigint other than 0"
const lease = Schema.optional(
  Schema.BigInt.check(Schema.makeFilter(LeaseId.isValid, { expected, identifier: expected }))
)

const keyOrBounds = Schema.Union([
  Schema.String,
  Schema.Struct({
    prefix: Schema.optionalKey(Schema.String),
    from: Schema.optional(Schema.String),
    to: Schema.optional(Schema.NullOr(Schema.String))
  }).check(
    Schema.makeFilter(
      ({ from, prefix, to }) =>
        prefix === undefined || (from ?? to) === undefined || "pass either prefix, or from and to"
    )
  )
])

/**
 * With a misspelled name or an `undefined` prefix, a range would cover all keys. So would a RegExp or a
 * Promise, which has no fields.
 */
export const keyRange = OptionSchema.opaque(
  "a key, { prefix } or { from, to }",
  (range) => typeof range === "string" || Object.prototype.toString.call(range) === "[object Object]"
).pipe(Schema.decodeTo(keyOrBounds))

/** Checks the shape of a range, and then its keys. */
export const checkRange = (method: string, range: KeyRange.KeyRange) =>
  Effect.flatMapEager(decode(method, keyRange, range ?? null, "range"), () => {
    const problem = KeyRange.validate(range)
    return problem === undefined ? Effect.void : Errors.invalidKey(problem)
  })

export const put = Schema.Struct({
  lease,
  ifAbsent: flag,
  ifMatch: Schema.optional(revision(". For a key that does not exist, use ifAbsent"))
}).check(
  Schema.makeFilter(
    ({ ifAbsent, ifMatch }) => ifAbsent !== true || ifMatch === undefined || "pass either ifAbsent or ifMatch"
  )
)
export const remove = Schema.Struct({ ifMatch: Schema.optional(revision()) })
export const compareAndSet = Schema.Struct({
  expected: Schema.NullOr(revision(". For a key that does not exist, use null")),
  value: Schema.Uint8Array
})
export const authenticate = Schema.Struct({ address: Schema.optional(Schema.String) })
export const grant = Schema.Struct({ id: lease })

export const follow = OptionSchema.struct<WatchOptions>()({ previous: flag, progress: flag })
export const watch = Schema.Struct({ ...follow.fields, after: stateRevision })

// Operations are plain data, so `TxnCommand.validate` checks their numbers and leases when the transaction is
// sent.
const number = Schema.optional(Schema.Number)
const list = Schema.optional(OptionSchema.opaque("an array", Array.isArray))
export const txnParts = Schema.Struct({
  if: list,
  then: list,
  else: list,
  _tag: Schema.optional(Schema.Literal("Txn"))
})
export const txn = Schema.Struct({ consistency })
export const txnPut = Schema.Struct({
  lease: Schema.optional(Schema.Union([Schema.BigInt, Schema.Literal("keep")])),
  previous: flag
})
export const txnDelete = Schema.Struct({ previous: flag })
export const txnRange = OptionSchema.struct<RangeOptions>()({
  limit: number,
  sortBy: Schema.optional(Schema.Literals(sortFields)),
  reverse: flag,
  keysOnly: flag,
  complete: flag,
  minRevision: number,
  maxRevision: number,
  minCreateRevision: number,
  maxCreateRevision: number
})

export const range = OptionSchema.struct<RangeOptions & { consistency?: Consistency; revision?: number }>()({
  ...txnRange.fields,
  consistency,
  revision: stateRevision
})
