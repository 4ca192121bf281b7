/** Reading the keys of a range, in a query and in a transaction. */
import * as Schema from "effect/Schema"
import { Bound, type Entry } from "../store/Entry.ts"
import type { Bounds } from "../store/KeyRange.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { ReadableRecords } from "../store/Records.ts"

/** The most entries of an answer, and the most bytes of their records. One entry is always there, however large. */
const maxEntries = 10_000
export const maxAnswerBytes = 4 * 1024 * 1024

/** `KeyRange.Bounds` */
export const Range = Schema.Struct({ from: Bound, to: Schema.NullOr(Bound) }).check(
  Schema.makeFilter(KeyRange.problemWith)
)

/** The keys of a range, in order. */
export const RangeRequest = Schema.Struct({
  range: Range,
  /** The most entries. Default: `maxEntries`, which is also the highest limit. */
  limit: Schema.optionalKey(Schema.Natural),
  /** Whether the last key comes first. */
  isReversed: Schema.optionalKey(Schema.Boolean),
  /** Whether the entries have no values. */
  keysOnly: Schema.optionalKey(Schema.Boolean)
})
export type RangeRequest = typeof RangeRequest.Type

/** Whether a caller has given a limit that is not a number of entries. */
export const isNoLimit = (limit: number | undefined): limit is number =>
  limit !== undefined && !(Number.isSafeInteger(limit) && limit >= 0)

export const RangeResult = Schema.Struct({
  /** The revision of the state. */
  revision: Schema.Natural,
  /** The number of keys in the range. */
  count: Schema.Natural,
  /** The entries that were returned, as records (`RecordFormat`). */
  records: Schema.Uint8Array,
  /** The rest of the range, if there are more entries. */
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

/** What an answer has room for. All ranges of a transaction share it. */
export class Room {
  entries = maxEntries
  bytes = maxAnswerBytes
}

/** Reads a range, and takes its entries from `room`. One entry that is larger than an answer can be alone in it. */
export const read = (
  records: ReadableRecords,
  { isReversed = false, keysOnly = false, limit = maxEntries, range }: RangeRequest,
  room = new Room()
): RangeResult => {
  const maxFound = Math.min(limit, room.entries)
  const found: Array<Uint8Array> = []
  let bytes = 0
  let next: Bounds | null = null
  let last = ""
  for (const key of isReversed ? records.keys.withinReversed(range) : records.keys.within(range)) {
    const record = keysOnly ? RecordFormat.withoutValue(records.bytesOf(key)!) : records.bytesOf(key)!
    const canBeLarge = found.length === 0 && room.bytes === maxAnswerBytes
    const isFull = !canBeLarge && bytes + record.byteLength > room.bytes
    if (found.length >= maxFound || isFull) {
      next = restOf(range, found.length === 0 ? undefined : last, isReversed)
      break
    }
    found.push(record)
    bytes += record.byteLength
    last = key
  }
  room.entries -= found.length
  room.bytes = Math.max(0, room.bytes - bytes)
  return { revision: records.revision, count: records.keys.count(range), records: joined(found), next }
}

const restOf = (range: Bounds, last: string | undefined, isReversed: boolean): Bounds => {
  if (last === undefined) return range
  return isReversed ? { from: range.from, to: last } : { from: `${last}\0`, to: range.to }
}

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
