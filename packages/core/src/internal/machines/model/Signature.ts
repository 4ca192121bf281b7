/**
 * A _signature_ describes the Schemas of one version of a state machine as plain data, which can be stored
 * and compared. A node compares its own signatures with those of its stored data and of its peers, to notice
 * Schemas that were changed without a new version. `state/SchemaSignature.ts` derives a signature from the
 * Schemas.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as StateDigest from "./StateDigest.ts"

/**
 * Maps the path of each part of the Schemas to a description of its type, such as `{ "state": "Struct",
 * "state.total": "Number isInt" }`.
 */
export const Signature = Schema.Record(Schema.String, Schema.String)
export type Signature = typeof Signature.Type

/**
 * Finds a part that differs, and returns its path and its two types; `undefined` if the signatures are equal.
 * A type is `undefined` on the side that lacks the part. Of several differences, it chooses the one with the
 * shortest path, so that a changed struct is reported rather than one of its fields.
 */
export const difference = (before: Signature, after: Signature) => {
  const allPaths = [...Object.keys(after), ...Object.keys(before)]
  const changedPaths = allPaths.filter((each) => before[each] !== after[each])
  const [path] = changedPaths.toSorted((a, b) => a.length - b.length)
  return path === undefined ? undefined : { path, before: before[path], after: after[path] }
}

/**
 * A 32-bit hash that stands in for the signature in a snapshot's metadata, and when two peers connect. It
 * does not depend on the order of the paths.
 */
export const hash = memoize((signature: Signature): number => {
  const lines = Object.entries(signature).map(([path, type]) => `${path}: ${type}`)
  return StateDigest.ofBytes(new TextEncoder().encode(lines.toSorted().join("\n"))) >>> 0
})
