/** Parameters that several routes have, in the query or as headers. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { Revision } from "../store/Entry.ts"
import type { Bounds } from "../store/KeyRange.ts"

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

const text = (description: string) => Schema.optionalKey(Schema.String.annotate({ description }))

/** The form of keys in the URL, which itself can only contain UTF-8. */
export const keys = {
  keys: Schema.optionalKey(
    Schema.Literal("json").annotate({
      description:
        'The keys, prefixes and bounds in the URL are JSON strings, such as `"a\\udcff"`. Needed for bytes that are not UTF-8'
    })
  )
}

const parseJsonString = Schema.decodeOption(Schema.fromJsonString(Schema.String))

/** Why a text of the URL does not have the form that `keys` asks for; `undefined` if it has. */
export const validateForm = (text: string | undefined, { keys }: Form): string | undefined =>
  keys === "json" && text !== undefined && Option.isNone(parseJsonString(text))
    ? `invalid key ${text}: with keys=json, expected a JSON string in double quotes`
    : undefined

/** Decodes a key or bound from the URL. Call `validateForm` first: this throws for a text that it rejects. */
export const keyOf = (text: string, { keys }: Form): string =>
  keys === "json" ? Option.getOrThrow(parseJsonString(text)) : text

export type Form = { readonly keys?: "json" }

/**
 * Bounds as parameters of a URL. The end of a prefix can be bytes that are not UTF-8, even if all keys are
 * text.
 */
export const ofBounds = (bounds: { readonly from: string; readonly to?: string }): typeof bounds & Form => {
  const { from, to } = bounds
  if (from.isWellFormed() && to?.isWellFormed() !== false) return bounds
  return { keys: "json", from: JSON.stringify(from), ...(to !== undefined && { to: JSON.stringify(to) }) }
}

/** The range. Without any of them, it has all keys. */
export const range = {
  ...keys,
  prefix: text("All keys that begin with this text"),
  from: text("The first key of the range, in byte order"),
  to: text("The end of the range (exclusive)")
}

type Range = Form & { readonly prefix?: string; readonly from?: string; readonly to?: string }

/** Why these cannot be used together; `undefined` if they can. */
export const validateRange = ({ from, prefix, to, ...form }: Range): string | undefined =>
  prefix !== undefined && (from !== undefined || to !== undefined)
    ? "prefix cannot be used together with from and to"
    : (validateForm(prefix ?? from, form) ?? validateForm(to, form))

export const rangeOf = (query: Range): { readonly prefix: string } | Bounds => {
  const [prefix, from, to] = [query.prefix, query.from, query.to].map((text) =>
    text === undefined ? undefined : keyOf(text, query)
  )
  return prefix === undefined ? { from: from ?? "", to: to ?? null } : { prefix }
}

/** The form of values in JSON. */
export const values = {
  values: Schema.optionalKey(
    Schema.Literals(["base64", "text"]).annotate({
      description:
        "The encoding of values: `base64` (default), or `text`. An entry whose value is not UTF-8 then has `base64` instead of `value`"
    })
  )
}

/** How recent the state is that a request reads. */
export const consistency = {
  consistency: Schema.optionalKey(
    Schema.Literals(["linearizable", "lease", "stale"]).annotate({
      description:
        "`linearizable` (default) sees every previously acknowledged write; `lease` does too, and is faster if the leader has " +
        "a lease; `stale` reads the state of this node"
    })
  )
}
