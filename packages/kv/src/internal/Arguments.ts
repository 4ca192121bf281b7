/**
 * Checks the options and ranges that callers pass to the methods of `Kv` and `Auth`, and to the functions of
 * `Txn`. Unknown option names are refused, because a typo such as `ifmatch` would otherwise silently turn a
 * conditional write into an unconditional one.
 *
 * Most of the exported Schemas describe the options of the method with the same name. There is none for
 * `get`, which passes its options on to the state machine's query.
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

/**
 * Decodes an argument, or fails with a `KvError` whose reason is `InvalidInput`. `method` and `name` say in
 * the error which argument of which method is wrong. If `given` is `undefined`, it is decoded as `{}`, which
 * suits omitted options.
 */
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
/** The revision of a write. `advice` is appended to the error message, and so begins with punctuation. */
const revision = (advice = "") =>
  OptionSchema.number(`a revision, which is a positive integer${advice}`, isRevision)
/** The revision of a state of the store, which unlike that of a write can be 0. */
const stateRevision = Schema.optional(
  OptionSchema.number("a positive integer, or 0 for the state before the first write", isStateRevision)
)
const expectedLeaseId = "a signed 64-bit bigint other than 0"
const lease = Schema.optional(
  Schema.BigInt.check(
    Schema.makeFilter(LeaseId.isValid, { expected: expectedLeaseId, identifier: expectedLeaseId })
  )
)

const keyOrBounds = Schema.Union([
  Schema.String,
  Schema.Struct({
    // Unlike `optional`, `optionalKey` refuses an explicit `undefined`.
    prefix: Schema.optionalKey(Schema.String),
    from: Schema.optional(Schema.String),
    to: Schema.optional(Schema.NullOr(Schema.String))
  }).check(
    Schema.makeFilter(({ from, prefix, to }) => {
      const hasBounds = from !== undefined || to !== undefined
      return prefix !== undefined && hasBounds ? "pass either prefix, or from and to" : true
    })
  )
])

/**
 * The shape of a range: a key, `{ prefix }` or `{ from, to }`.
 *
 * The check is strict because a range without bounds covers all keys, so a slip in a call of `deleteAll`
 * could empty the store. That would happen with a misspelled name or an `undefined` prefix. It would also
 * happen with an object such as a RegExp or a Promise, which has no fields and so looks like `{}`. The test
 * with `toString` refuses such objects.
 */
export const keyRange = OptionSchema.opaque(
  "a key, { prefix } or { from, to }",
  (range) => typeof range === "string" || Object.prototype.toString.call(range) === "[object Object]"
).pipe(Schema.decodeTo(keyOrBounds))

/**
 * Checks the shape of a range, and then that its key or its bounds are valid. An `undefined` range is passed
 * on as `null`, because `decode` would accept it as `{}`, the range of all keys.
 */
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
  Schema.makeFilter(({ ifAbsent, ifMatch }) =>
    ifAbsent === true && ifMatch !== undefined ? "pass either ifAbsent or ifMatch" : true
  )
)

/** The options of `kv.delete`. */
export const remove = Schema.Struct({ ifMatch: Schema.optional(revision()) })

export const compareAndSet = Schema.Struct({
  expected: Schema.NullOr(revision(". For a key that does not exist, use null")),
  value: Schema.Uint8Array
})

/** The options of `authenticate` in `Auth`. */
export const authenticate = Schema.Struct({ address: Schema.optional(Schema.String) })

/** The options of `kv.leases.grant`. */
export const grant = Schema.Struct({ id: lease })

export const follow = OptionSchema.struct<WatchOptions>()({ previous: flag, progress: flag })
export const watch = Schema.Struct({ ...follow.fields, after: stateRevision })

const anyNumber = Schema.optional(Schema.Number)
const anyArray = Schema.optional(OptionSchema.opaque("an array", Array.isArray))

/**
 * The transaction that is passed to `kv.txn` or `Txn.txn`. The elements of its lists are not checked here.
 * `_tag` is allowed so that a result of `Txn.txn` is accepted too.
 */
export const txnParts = Schema.Struct({
  if: anyArray,
  then: anyArray,
  else: anyArray,
  _tag: Schema.optional(Schema.Literal("Txn"))
})

/** The options of `kv.txn`. */
export const txn = Schema.Struct({ consistency })

// The options of `Txn.put`, `Txn.delete` and `Txn.range`. For numbers and lease ids, these Schemas check only
// the type. Operations are plain data that a caller can also write by hand, so `TxnValidation.validate`
// checks the values when the transaction is sent.
export const txnPut = Schema.Struct({
  lease: Schema.optional(Schema.Union([Schema.BigInt, Schema.Literal("keep")])),
  previous: flag
})
export const txnDelete = Schema.Struct({ previous: flag })
export const txnRange = OptionSchema.struct<RangeOptions>()({
  limit: anyNumber,
  sortBy: Schema.optional(Schema.Literals(sortFields)),
  reverse: flag,
  keysOnly: flag,
  complete: flag,
  minRevision: anyNumber,
  maxRevision: anyNumber,
  minCreateRevision: anyNumber,
  maxCreateRevision: anyNumber
})

/** The options of `kv.range`: those of `Txn.range`, and two more that choose the state to read. */
export const range = OptionSchema.struct<RangeOptions & { consistency?: Consistency; revision?: number }>()({
  ...txnRange.fields,
  consistency,
  revision: stateRevision
})
