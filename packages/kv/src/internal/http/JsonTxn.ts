/**
 * Transactions as JSON, for the HTTP API and the `effect-raft` command:
 *
 * ```json
 * {
 *   "if": [{ "key": "owner", "version": 0 }],
 *   "then": [{ "put": { "key": "owner", "value": "me" } }, { "delete": { "prefix": "tasks/" } }],
 *   "else": [{ "get": { "key": "owner" } }]
 * }
 * ```
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { JsonKey } from "../store/Entry.ts"
import type { KeyRange } from "../store/KeyRange.ts"
import * as Txn from "../../Txn.ts"
import * as JsonEntry from "./JsonEntry.ts"
import * as Parameters from "./Parameters.ts"
import * as LeaseId from "../store/LeaseId.ts"

/** Exactly one of these names must be there; else the text says which ones are possible. */
const oneOf =
  (names: ReadonlyArray<string>) =>
  (fields: object): string | undefined =>
    names.filter((name) => name in fields).length === 1 ? undefined : `give one of ${names.join(", ")}`

const text = Schema.optionalKey(Schema.String)
const flag = Schema.optionalKey(Schema.Boolean)
const number = Schema.optionalKey(Schema.Natural)

/** A key, all keys with a prefix, or those from `from` to before `to`. */
const range = { key: Schema.optionalKey(JsonKey), prefix: text, from: text, to: text }

const rangeMistake = ({ from, key, prefix, to }: Range): string | undefined =>
  [key, prefix, from ?? to].filter((part) => part !== undefined).length === 1
    ? undefined
    : "give one of key, prefix, or from and to"

export interface Range {
  readonly key?: string
  readonly prefix?: string
  readonly from?: string
  readonly to?: string
}

const rangeOf = ({ from, key, prefix, to }: Range): KeyRange =>
  key ?? (prefix === undefined ? { from, to } : { prefix })

const Utf8 = Schema.String.check(
  Schema.makeFilter(
    (value: string) =>
      value.isWellFormed() ||
      "a value as text must be well-formed Unicode; this one has half of a surrogate pair"
  )
).pipe(
  Schema.decodeTo(
    Schema.Uint8Array,
    SchemaTransformation.transform({
      decode: (value: string): Uint8Array => new TextEncoder().encode(value),
      encode: (bytes: Uint8Array) => new TextDecoder().decode(bytes)
    })
  )
)

const compared = ["value", "base64", "revision", "createRevision", "version", "lease"] as const

export interface Operation {
  readonly put?: {
    readonly key: string
    readonly value?: Uint8Array
    readonly base64?: Uint8Array
    readonly lease?: bigint
    readonly previous?: boolean
  }
  readonly get?: Range & { readonly limit?: number; readonly keysOnly?: boolean }
  readonly delete?: Range & { readonly previous?: boolean; readonly all?: boolean }
  readonly txn?: JsonTxn
}

export interface Comparison extends Range {
  readonly value?: Uint8Array
  readonly base64?: Uint8Array
  readonly revision?: number
  readonly createRevision?: number
  readonly version?: number
  readonly lease?: bigint
  readonly relation?: Txn.Comparison["relation"]
}

export interface JsonTxn {
  readonly if?: ReadonlyArray<Comparison>
  readonly then?: ReadonlyArray<Operation>
  readonly else?: ReadonlyArray<Operation>
}

/** The schema for a form of `value`. `base64` can always be used instead. */
const make = (values: JsonEntry.Values): Schema.Codec<JsonTxn, unknown> => {
  const value = {
    value: Schema.optionalKey(values === "text" ? Utf8 : Schema.Uint8ArrayFromBase64),
    base64: Schema.optionalKey(Schema.Uint8ArrayFromBase64)
  }
  const Comparison = Schema.Struct({
    ...range,
    ...value,
    revision: number,
    createRevision: number,
    version: number,
    lease: Schema.optionalKey(LeaseId.OrZero),
    relation: Schema.optionalKey(Schema.Literals(["=", "!=", "<", ">"]))
  }).check(Schema.makeFilter(rangeMistake), Schema.makeFilter(oneOf(compared)))

  const Operation = Schema.Struct({
    put: Schema.optionalKey(
      Schema.Struct({
        key: JsonKey,
        ...value,
        lease: Schema.optionalKey(LeaseId.LeaseId),
        previous: flag
      }).check(Schema.makeFilter(oneOf(["value", "base64"])))
    ),
    get: Schema.optionalKey(
      Schema.Struct({ ...range, limit: number, keysOnly: flag }).check(Schema.makeFilter(rangeMistake))
    ),
    delete: Schema.optionalKey(
      Schema.Struct({ ...range, previous: flag, all: flag }).check(
        Schema.makeFilter(
          (removed) => rangeMistake(removed) ?? Parameters.deletionMistake(removed, removed.all === true)
        )
      )
    ),
    txn: Schema.optionalKey(Schema.suspend((): Schema.Codec<JsonTxn, unknown> => JsonTxn))
  }).check(Schema.makeFilter(oneOf(["put", "get", "delete", "txn"])))

  const operations = Schema.optionalKey(Schema.Array(Operation))
  const JsonTxn = Schema.Struct({
    if: Schema.optionalKey(Schema.Array(Comparison)),
    then: operations,
    else: operations
  }).annotate({ identifier: values === "text" ? "TransactionWithText" : "Transaction" })
  return JsonTxn
}

/** Transactions whose values are in base64, and as text. */
export const schemas = { base64: make("base64"), text: make("text") }

/** With a misspelt name, a transaction must not be applied without that part. */
const options = { onExcessProperty: "error" } as const
const decoders = {
  base64: Schema.decodeUnknownEffect(schemas.base64, options),
  text: Schema.decodeUnknownEffect(schemas.text, options)
}

/** Reads a transaction. The error says what is wrong, and where. */
export const parse = (text: string, values: JsonEntry.Values): Effect.Effect<JsonTxn, string> =>
  Effect.try({
    try: () => JSON.parse(text) as unknown,
    catch: (error) => ({ message: (error as Error).message })
  }).pipe(
    Effect.flatMap(decoders[values]),
    Effect.mapError(({ message }) => message.replaceAll(/\s*\n\s*/g, " ")),
    // Decoding a transaction that is nested thousands deep needs more than the stack.
    Effect.catchDefect((defect) =>
      defect instanceof RangeError ? Effect.fail("it is nested too deeply") : Effect.die(defect)
    )
  )

const comparisonOf = (comparison: Comparison): Txn.Comparison => {
  const { base64, relation = "=", value = base64 } = comparison
  const keys = rangeOf(comparison)
  if (value !== undefined) return Txn.compareValue(keys, relation, value)
  if (comparison.lease !== undefined) return Txn.compareLease(keys, relation, comparison.lease)
  const field = (["revision", "createRevision", "version"] as const).find((name) => name in comparison)!
  return Txn.compare(keys, field, relation, comparison[field]!)
}

const operationOf = (operation: Operation): Txn.Operation => {
  const { delete: removed, get, put, txn } = operation
  if (put !== undefined) {
    const { base64, key, value = base64, ...options } = put
    return Txn.put(key, value!, options)
  }
  if (get !== undefined) return Txn.range(rangeOf(get), get)
  return removed === undefined ? Txn.txn(toTxn(txn!)) : Txn.delete(rangeOf(removed), removed)
}

export const toTxn = (txn: JsonTxn): Txn.Txn<ReadonlyArray<Txn.Operation>, ReadonlyArray<Txn.Operation>> => ({
  if: (txn.if ?? []).map(comparisonOf),
  then: (txn.then ?? []).map(operationOf),
  else: (txn.else ?? []).map(operationOf)
})

/** The entries of a range, and of a `get` in a transaction. */
export const RangeResult = Schema.Struct({
  /** The revision of the state: with `/watch?after=revision` follow the later changes. */
  revision: Schema.Natural,
  entries: Schema.Array(JsonEntry.JsonEntry),
  /** The number of keys in the range. */
  count: Schema.Natural,
  /** The rest of the range, if there are more entries: the parameters of the next request. */
  next: Schema.NullOr(
    Schema.Struct({ from: Schema.String, to: Schema.optionalKey(Schema.String), ...Parameters.keys })
  )
})

export const ofRange = (
  { count, entries, next, revision }: Txn.RangeResult,
  values: JsonEntry.Values
): typeof RangeResult.Type => ({
  revision,
  count,
  entries: entries.map((entry) => JsonEntry.of(entry, values)),
  next: next === null ? null : { from: next.from, ...(next.to === null ? {} : { to: next.to }) }
})

/** Whether the comparisons held, and the results of `then` or `else`, in their order. */
export const Outcome = Schema.Struct({
  succeeded: Schema.Boolean,
  /** The revision of the state after the transaction, and of all its writes. */
  revision: Schema.Natural,
  results: Schema.Array(Schema.Unknown)
})

type AnyOutcome = Txn.TxnResult<ReadonlyArray<Txn.Operation>, ReadonlyArray<Txn.Operation>>

/**
 * The result of a transaction as JSON, as `POST /txn` returns it.
 *
 * @category json
 * @since 0.1.0
 */
export const ofOutcome = (
  { results, revision, succeeded }: AnyOutcome & { readonly revision: number },
  values: JsonEntry.Values
): typeof Outcome.Type => ({
  succeeded,
  revision,
  results: results.map((result) => ofResult(result, values))
})

const ofResult = (result: Txn.ResultOf<Txn.Operation>, values: JsonEntry.Values): unknown => {
  if ("succeeded" in result)
    return { succeeded: result.succeeded, results: result.results.map((nested) => ofResult(nested, values)) }
  if ("entries" in result) return ofRange(result, values)
  const { previous } = result
  if ("count" in result)
    return { count: result.count, previous: result.previous.map((entry) => JsonEntry.of(entry, values)) }
  return { previous: previous === null ? null : JsonEntry.of(result.previous!, values) }
}
