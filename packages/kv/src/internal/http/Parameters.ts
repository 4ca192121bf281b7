/** Parameters that several routes have, in the query or as headers. */
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { Revision } from "../store/Entry.ts"
import type { KeyRange } from "../store/KeyRange.ts"

export const RevisionFromText = Schema.String.check(
  Schema.isPattern(/^[1-9][0-9]{0,15}$/, { expected: "a revision (a positive whole number)" })
).pipe(Schema.decodeTo(Revision, SchemaTransformation.numberFromString))

const naturalFromText = (expected: string) =>
  Schema.String.check(Schema.isPattern(/^(0|[1-9][0-9]{0,15})$/, { expected })).pipe(
    Schema.decodeTo(Schema.Natural, SchemaTransformation.numberFromString)
  )

/** The revision of a state, which is 0 before the first write. */
export const StateRevisionFromText = naturalFromText("a revision (a whole number)")

/** A revision, or the id of an event of a watch, which also names its cluster: `42@3f9c0a1b`. */
export const Position = Schema.String.check(
  Schema.isPattern(/^(0|[1-9][0-9]{0,15})(@[0-9a-f]{8})?$/, { expected: "a revision, or the id of an event" })
)

/** The parts of a {@link Position}. */
export const positionOf = (position: string): readonly [revision: number, cluster: string | undefined] => {
  const [revision, cluster] = position.split("@")
  return [Number(revision), cluster]
}

/** A number of entries or bytes. */
export const CountFromText = naturalFromText("a whole number from 0 on")

const text = (description: string) => Schema.optionalKey(Schema.String.annotate({ description }))

/** The range. Without any of them, it has all keys. */
export const range = {
  prefix: text("All keys that begin with this text"),
  from: text("The first key of the range, in the order of UTF-8 bytes"),
  to: text("The end of the range, which is not part of it")
}

type Range = { readonly [Name in keyof typeof range]?: string }

/** Why these cannot be used together; `undefined` if they can. */
export const rangeMistake = ({ from, prefix, to }: Range): string | undefined =>
  prefix !== undefined && (from !== undefined || to !== undefined)
    ? "prefix cannot be used together with from and to"
    : undefined

export const rangeOf = ({ from, prefix, to }: Range): KeyRange =>
  prefix === undefined ? { from, to } : { prefix }

/** The form of values in JSON. */
export const values = {
  values: Schema.optionalKey(
    Schema.Literals(["base64", "text"]).annotate({
      description:
        "The form of values: `base64` (default), or `text`. An entry whose value is not UTF-8 then has `base64` instead of `value`"
    })
  )
}

/** How recent the state is that a request reads. */
export const consistency = {
  consistency: Schema.optionalKey(
    Schema.Literals(["linearizable", "lease", "stale"]).annotate({
      description:
        "`linearizable` (default) sees every write that was acknowledged before; `lease` does too, and is faster if the leader has " +
        "a lease; `stale` reads the state of this node"
    })
  )
}

/** Why a deletion of this range needs `all`; `undefined` if it does not. An empty variable of a script must not delete everything. */
export const deletionMistake = ({ from, prefix }: Range, all: boolean): string | undefined =>
  !all && (prefix === "" || from === "")
    ? `${prefix === "" ? "an empty prefix means all keys" : "an empty from begins at the first key"}; set all to true if that is intended`
    : undefined
