/** Reads a range: filters its entries, sorts them, and returns as many as the answer has space for. */
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import * as KeyRange from "../store/KeyRange.ts"
import { weigh } from "../store/KvKey.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { ReadableRecords } from "../store/Records.ts"
import * as RangeRequest from "./RangeRequest.ts"

export const Refusal = Schema.Union([KvError.RangeTooLarge, KvError.ResultTooLarge])
export type Refusal = typeof Refusal.Type

/** What a request has used of its limits. All operations of a transaction share it. */
export class Usage {
  entries = 0
  bytes = 0
  private scannedKeys = 0
  private sortedBytes = 0

  /** Counts records of the answer. */
  answer(entries: number, bytes: number): Refusal | undefined {
    this.entries += entries
    this.bytes += bytes
    return this.bytes > RangeRequest.maxResultBytes || this.entries > RangeRequest.maxScannedKeys
      ? new KvError.ResultTooLarge({ bytes: this.bytes })
      : undefined
  }

  scan(keys: number): Refusal | undefined {
    const count = (this.scannedKeys += keys)
    return count > RangeRequest.maxScannedKeys ? new KvError.RangeTooLarge({ count }) : undefined
  }

  /** Counts values that are compared to sort them. */
  sort(valueBytes: number): Refusal | undefined {
    const bytes = (this.sortedBytes += valueBytes)
    return bytes > RangeRequest.maxResultBytes ? new KvError.ResultTooLarge({ bytes }) : undefined
  }

  /** Whether a page has space for this record. */
  fits({ byteLength }: Uint8Array): boolean {
    if (this.entries === 0) return true
    return this.entries < RangeRequest.maxPageEntries && this.bytes + byteLength <= RangeRequest.maxPageBytes
  }
}

export const read = (
  records: ReadableRecords,
  request: RangeRequest.RangeRequest,
  usage = new Usage()
): RangeRequest.RangeResult | Refusal => {
  const {
    complete = false,
    isReversed = false,
    keysOnly = false,
    limit = Infinity,
    range,
    sortBy = "key"
  } = request
  const { revision } = records
  const count = countOf(records, range)
  if (count === 0 || limit === 0)
    return { revision, count, records: nothing, more: false, next: count === 0 ? null : range }
  const keys =
    sortBy === "key" && RangeRequest.filterNames.every((name) => request[name] === undefined)
      ? keysOf(records, range, isReversed)
      : (usage.scan(count) ?? select(records, request, usage))
  if (keys instanceof Error) return keys

  const found: Array<Uint8Array> = []
  let last: string | undefined
  for (const key of keys) {
    const record = keysOnly ? RecordFormat.withoutValue(records.bytesOf(key)!) : records.bytesOf(key)!
    if (found.length === limit || !(complete || usage.fits(record))) {
      const next = sortBy === "key" ? restOf(range, last, isReversed) : null
      return { revision, count, records: RangeRequest.joined(found), more: true, next }
    }
    const refusal = usage.answer(weigh(key), record.byteLength)
    if (refusal !== undefined) return refusal
    found.push(record)
    last = key
  }
  return { revision, count, records: RangeRequest.joined(found), more: false, next: null }
}

const nothing = new Uint8Array(0)

const countOf = (records: ReadableRecords, range: KeyRange.Bounds): number =>
  KeyRange.isOneKey(range) ? Number(records.bytesOf(range.from) !== undefined) : records.keys.count(range)

/** The keys of a range, in order. Most ranges have one key, which needs no search in the order. */
export const keysOf = (
  records: ReadableRecords,
  range: KeyRange.Bounds,
  isReversed = false
): Iterable<string> => {
  if (KeyRange.isOneKey(range)) return records.bytesOf(range.from) === undefined ? [] : [range.from]
  return isReversed ? records.keys.withinReversed(range) : records.keys.within(range)
}

/**
 * The keys that pass the filters, in the requested order. Equal entries stay in the order of their keys, as
 * in etcd.
 */
const select = (
  records: ReadableRecords,
  request: RangeRequest.RangeRequest,
  usage: Usage
): Iterable<string> | Refusal => {
  const { isReversed = false, range, sortBy = "key" } = request
  const selected: Array<{ readonly key: string; readonly number: number; readonly value: Uint8Array }> = []
  for (const key of keysOf(records, range, isReversed && sortBy === "key")) {
    // The caller has counted each key once.
    const excess = usage.scan(weigh(key) - 1)
    if (excess !== undefined) return excess
    const record = records.bytesOf(key)!
    if (!isBetween(RecordFormat.numberIn(record, "revision"), request.minRevision, request.maxRevision))
      continue
    const created = RecordFormat.numberIn(record, "createRevision")
    if (!isBetween(created, request.minCreateRevision, request.maxCreateRevision)) continue
    const number = sortBy === "key" || sortBy === "value" ? 0 : RecordFormat.numberIn(record, sortBy)
    const value = sortBy === "value" ? RecordFormat.entryIn(record).value : nothing
    const refusal = usage.sort(value.byteLength)
    if (refusal !== undefined) return refusal
    selected.push({ key, number, value })
  }
  const sign = isReversed ? -1 : 1
  return selected
    .toSorted((one, other) => sign * (one.number - other.number || compareBytes(one.value, other.value)))
    .map(({ key }) => key)
}

const isBetween = (number: number, min = -Infinity, max = Infinity): boolean => number >= min && number <= max

export const compareBytes = (one: Uint8Array, other: Uint8Array): number => {
  const common = Math.min(one.byteLength, other.byteLength)
  for (let at = 0; at < common; at++) if (one[at] !== other[at]) return one[at]! - other[at]!
  return one.byteLength - other.byteLength
}

const restOf = (range: KeyRange.Bounds, last: string | undefined, isReversed: boolean): KeyRange.Bounds => {
  if (last === undefined) return range
  return isReversed ? { from: range.from, to: last } : { from: `${last}\0`, to: range.to }
}
