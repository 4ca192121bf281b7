/**
 * The Schemas of one version of a state machine as data, so that a node can compare its own with those of its
 * stored data and of its peers. machines/state/SchemaSignature derives it.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as StateDigest from "./StateDigest.ts"

/**
 * The type of each part by its path, such as `{ "state": "Struct", "state.total": "Number isInt" }`.
 */
export const Signature = Schema.Record(Schema.String, Schema.String)
export type Signature = typeof Signature.Type

/** The outermost part that differs, with its two types. */
export const difference = (before: Signature, after: Signature) => {
  const [path] = [...Object.keys(after), ...Object.keys(before)]
    .filter((each) => before[each] !== after[each])
    .toSorted((a, b) => a.length - b.length)
  return path === undefined ? undefined : { path, before: before[path], after: after[path] }
}

/** For snapshots and handshakes. */
export const hash = memoize((signature: Signature): number => {
  const lines = Object.entries(signature).map(([path, type]) => `${path}: ${type}`)
  return StateDigest.ofBytes(new TextEncoder().encode(lines.toSorted().join("\n"))) >>> 0
})
