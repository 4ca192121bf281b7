/**
 * The query parameters and headers that several routes of the HTTP API share: their Schemas, and the
 * functions that interpret them. The objects `keys`, `range`, `values` and `consistency` are sets of fields,
 * to be spread into the query of a route.
 *
 * A key can be any bytes, but a URL can contain only UTF-8. So a request may choose another _key encoding_:
 * with `keys=json`, its keys, prefixes and bounds are JSON strings. In these, a byte that is not UTF-8 is
 * written as a lone surrogate, from `\udc80` to `\udcff`.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { Revision } from "../store/Entry.ts"
import type { Bounds } from "../store/KeyRange.ts"

/** A positive integer in decimal. The largest safe integer has 16 digits, hence the pattern's limit. */
export const RevisionFromText = Schema.String.check(
  Schema.isPattern(/^[1-9][0-9]{0,15}$/, { expected: "a revision (a positive whole number)" })
).pipe(Schema.decodeTo(Revision, SchemaTransformation.numberFromString))

const naturalFromText = (expected: string) =>
  Schema.String.check(Schema.isPattern(/^(0|[1-9][0-9]{0,15})$/, { expected })).pipe(
    Schema.decodeTo(Schema.Natural, SchemaTransformation.numberFromString)
  )

/** The revision of a state, which is 0 before the first write. */
export const StateRevisionFromText = naturalFromText("a revision (a whole number)")

/** A number of entries or bytes. */
export const CountFromText = naturalFromText("a whole number, 0 or more")

const optionalText = (description: string) => Schema.optionalKey(Schema.String.annotate({ description }))

/** The parameter that chooses the key encoding. */
export const keys = {
  keys: Schema.optionalKey(
    Schema.Literal("json").annotate({
      description:
        'The keys, prefixes and bounds in the URL are JSON strings, such as `"a\\udcff"`. Needed for bytes that are not UTF-8'
    })
  )
}

/** The part of a decoded query that says how its keys are encoded. */
export type KeyEncoding = { readonly keys?: "json" }

const parseJsonString = Schema.decodeOption(Schema.fromJsonString(Schema.String))

/** Returns why a key, prefix or bound cannot be decoded, or `undefined` if it can or is absent. */
export const validateKeyEncoding = (text: string | undefined, { keys }: KeyEncoding): string | undefined =>
  keys === "json" && text !== undefined && Option.isNone(parseJsonString(text))
    ? `invalid key ${text}: with keys=json, expected a JSON string in double quotes`
    : undefined

/** Decodes a key, prefix or bound from the URL. Throws for a text that `validateKeyEncoding` rejects. */
export const decodeKey = (text: string, { keys }: KeyEncoding): string =>
  keys === "json" ? Option.getOrThrow(parseJsonString(text)) : text

/**
 * Returns the query parameters that ask for the range with these bounds. They use `keys=json` only if a bound
 * is not UTF-8. That can happen even if all keys are text, because the end of a prefix's range is computed
 * from the prefix's bytes.
 */
export const encodeBounds = (
  bounds: Bounds
): KeyEncoding & { readonly from: string; readonly to?: string } => {
  const { from, to } = bounds
  const isUtf8 = from.isWellFormed() && (to === null || to.isWellFormed())
  if (isUtf8) return { from, ...(to !== null && { to }) }
  return { keys: "json", from: JSON.stringify(from), ...(to !== null && { to: JSON.stringify(to) }) }
}

/** The parameters that select a range: either a prefix or bounds. Without any, the range has all keys. */
export const range = {
  ...keys,
  prefix: optionalText("All keys that begin with this text"),
  from: optionalText("The first key of the range, in byte order"),
  to: optionalText("The end of the range (exclusive)")
}

type RangeQuery = KeyEncoding & { readonly prefix?: string; readonly from?: string; readonly to?: string }

/** Returns why these parameters do not describe a range, or `undefined` if they do. */
export const validateRange = ({ from, prefix, to, ...encoding }: RangeQuery): string | undefined => {
  if (prefix !== undefined && (from !== undefined || to !== undefined))
    return "prefix cannot be used together with from and to"
  return validateKeyEncoding(prefix ?? from, encoding) ?? validateKeyEncoding(to, encoding)
}

/** Decodes parameters that have passed `validateRange`. */
export const decodeRange = (query: RangeQuery): { readonly prefix: string } | Bounds => {
  const { from, prefix, to } = query
  if (prefix !== undefined) return { prefix: decodeKey(prefix, query) }
  return {
    from: from === undefined ? "" : decodeKey(from, query),
    to: to === undefined ? null : decodeKey(to, query)
  }
}

/** The parameter that chooses how values are encoded in a JSON response. */
export const values = {
  values: Schema.optionalKey(
    Schema.Literals(["base64", "text"]).annotate({
      description:
        "The encoding of values: `base64` (default), or `text`. An entry whose value is not UTF-8 then has `base64` instead of `value`"
    })
  )
}

/** The parameter that chooses how recent the state of a read must be. */
export const consistency = {
  consistency: Schema.optionalKey(
    Schema.Literals(["linearizable", "lease", "stale"]).annotate({
      description:
        "`linearizable` (default) sees every previously acknowledged write; `lease` does too, and is faster if the leader has " +
        "a lease; `stale` reads the state of this node"
    })
  )
}
