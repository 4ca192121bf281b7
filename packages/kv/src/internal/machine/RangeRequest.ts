/** The request for a range and its answer, in a query and in a transaction. */
import * as Schema from "effect/Schema"
import { Bound, type Entry } from "../store/Entry.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as RecordFormat from "../store/RecordFormat.ts"

/**
 * The most entries of a page, and the most bytes of their records. One entry is always there, however large.
 */
export const maxPageEntries = 10_000
export const maxPageBytes = 4 * 1024 * 1024

/**
 * The most bytes of records in an answer that cannot be cut short. A remote client accepts answers of 16 MiB.
 */
export const maxResultBytes = 12 * 1024 * 1024

/**
 * The most keys that one request sorts, filters or returns. In a large store each blocks the event loop for
 * about 4 µs.
 */
export const maxScannedKeys = 20_000

export const sortFields = ["key", "version", "createRevision", "revision", "value"] as const

export const filterNames = ["minRevision", "maxRevision", "minCreateRevision", "maxCreateRevision"] as const

/** `KeyRange.Bounds` */
export const Range = Schema.Struct({ from: Bound, to: Schema.NullOr(Bound) }).check(
  Schema.makeFilter(KeyRange.validateBounds)
)

/** See `Txn.RangeOptions`. */
export const RangeRequest = Schema.Struct({
  range: Range,
  limit: Schema.optionalKey(Schema.Natural),
  sortBy: Schema.optionalKey(Schema.Literals(sortFields)),
  isReversed: Schema.optionalKey(Schema.Boolean),
  keysOnly: Schema.optionalKey(Schema.Boolean),
  complete: Schema.optionalKey(Schema.Boolean),
  minRevision: Schema.optionalKey(Schema.Finite),
  maxRevision: Schema.optionalKey(Schema.Finite),
  minCreateRevision: Schema.optionalKey(Schema.Finite),
  maxCreateRevision: Schema.optionalKey(Schema.Finite)
})
export type RangeRequest = typeof RangeRequest.Type

/** Why a request is refused before it is sent. */
export type Problem =
  | { readonly _tag: "InvalidKey"; readonly message: string }
  | { readonly _tag: "InvalidRevision"; readonly revision: number; readonly message: string }
  | { readonly _tag: "InvalidLimit"; readonly limit: number; readonly message: string }

export const keyProblem = (message: string | undefined): Problem | undefined =>
  message === undefined ? undefined : { _tag: "InvalidKey", message }

/** Filters and comparisons accept any integer, as in etcd. */
export const integerProblem = (revision: number): Problem | undefined =>
  Number.isInteger(revision)
    ? undefined
    : { _tag: "InvalidRevision", revision, message: `invalid revision ${revision}` }

export const validate = (request: RangeRequest): Problem | undefined => {
  const { limit = 0, range } = request
  let problem = keyProblem(KeyRange.validateBounds(range))
  if (!(Number.isSafeInteger(limit) && limit >= 0))
    problem ??= { _tag: "InvalidLimit", limit, message: `invalid limit ${limit}` }
  for (const name of filterNames) problem ??= integerProblem(request[name] ?? 0)
  return problem
}

export const RangeResult = Schema.Struct({
  /** The revision of the state. */
  revision: Schema.Natural,
  /** The number of keys in the range. */
  count: Schema.Natural,
  /** The entries that were returned, as records (`RecordFormat`). */
  records: Schema.Uint8Array,
  /** Whether entries were left out for lack of space. */
  more: Schema.Boolean,
  /** The rest of the range, if there are more entries in the order of their keys. */
  next: Schema.NullOr(Range)
})
export type RangeResult = typeof RangeResult.Type

/** Reads a range, at an older revision if one is given. */
export const RangeQuery = Schema.Struct({
  ...RangeRequest.fields,
  revision: Schema.optionalKey(Schema.Natural)
})
export type RangeQuery = typeof RangeQuery.Type

/** `NoHistory`: the node does not have the requested revision, but those from `oldest` to `revision`. */
export const RangeAnswer = Schema.Union([
  Schema.TaggedStruct("Entries", RangeResult.fields),
  Schema.TaggedStruct("NoHistory", { oldest: Schema.Natural, revision: Schema.Natural })
])
export type RangeAnswer = typeof RangeAnswer.Type

/** Copies records one after the other. */
export const joined = (parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  const whole = new Uint8Array(parts.reduce((bytes, part) => bytes + part.byteLength, 0))
  let filled = 0
  for (const part of parts) {
    whole.set(part, filled)
    filled += part.byteLength
  }
  return whole
}

/** The entries of records that follow each other. Their values are views. */
export const entriesOf = (records: Uint8Array): ReadonlyArray<Entry> => {
  const view = new DataView(records.buffer, records.byteOffset, records.byteLength)
  const entries: Array<Entry> = []
  for (let at = 0; at < records.byteLength; at += RecordFormat.lengthOf(view, at)) {
    const key = RecordFormat.keyOf(records, view, at)
    entries.push(RecordFormat.entryOf(view, at, key, RecordFormat.valueOf(records, view, at)))
  }
  return entries
}
