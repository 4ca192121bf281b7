/**
 * Reads a range of keys: filters its entries, sorts them, and returns as many as the answer has space for. It
 * serves the `Range` query (`KvState.range`) and the `Range` operations of transactions (`TxnApply`).
 *
 * Entries are returned as _records_, their binary form (`RecordFormat`). By default the answer is a _page_,
 * which is cut short at the page limits in `RangeRequest`. A request with `complete` gets all entries that
 * its `limit` allows, or none.
 *
 * A read is synchronous, so its work must be bounded. A request that would scan or return too much gets a
 * `Refusal`, which is returned and not thrown.
 */
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import * as KeyRange from "../store/KeyRange.ts"
import { weigh } from "../store/KvKey.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { ReadableRecords } from "../store/Records.ts"
import * as RangeRequest from "./RangeRequest.ts"

/** The errors of a request that exceeds a limit. */
export const Refusal = Schema.Union([KvError.RangeTooLarge, KvError.ResultTooLarge])
export type Refusal = typeof Refusal.Type

const noBytes = new Uint8Array(0)

/**
 * Reads the range of `request` from `records`. A transaction passes its own `usage`, so that its operations
 * share the limits.
 */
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
  if (count === 0) return { revision, count, records: noBytes, more: false, next: null }
  // A limit of 0 asks only for the count. `more` is then false, as it is for etcd's `count_only`.
  if (limit === 0) return { revision, count, records: noBytes, more: false, next: range }

  // A plain request visits the keys lazily, and stops when the answer is full, so its range can have any
  // size. Any other request scans the whole range first.
  const isPlain = sortBy === "key" && RangeRequest.filterNames.every((name) => request[name] === undefined)
  const keys = isPlain ? keysOf(records, range, isReversed) : filterAndSort(records, request, count, usage)
  if (keys instanceof Error) return keys

  const found: Array<Uint8Array> = []
  let lastKey: string | undefined
  for (const key of keys) {
    const stored = records.bytesOf(key)!
    const record = keysOnly ? RecordFormat.headOf(stored) : stored
    const isAnswerFull = found.length === limit || (!complete && !usage.pageHasSpaceFor(record))
    if (isAnswerFull) {
      // In any order but that of the keys, the remaining entries do not form a range.
      const next = sortBy === "key" ? restOf(range, lastKey, isReversed) : null
      return { revision, count, records: joinRecords(found, keysOnly), more: true, next }
    }
    const refusal = usage.addReturned(weigh(key), record.byteLength)
    if (refusal !== undefined) return refusal
    found.push(record)
    lastKey = key
  }
  return { revision, count, records: joinRecords(found, keysOnly), more: false, next: null }
}

/**
 * Copies views of the stored records into one buffer. With `keysOnly`, each view ends before its value, but
 * its header still has that value's length.
 */
const joinRecords = (views: ReadonlyArray<Uint8Array>, keysOnly: boolean): Uint8Array => {
  const records = RangeRequest.joined(views)
  if (keysOnly) RecordFormat.clearValueLengths(records)
  return records
}

/**
 * How much of its limits a request has used so far. Each `add` method returns a refusal if the new total
 * exceeds a limit. Callers may count a long key as several (`KvKey.weigh`), because it takes more work.
 */
export class Usage {
  private returnedEntries = 0
  private returnedBytes = 0
  private scannedKeys = 0
  private sortedBytes = 0

  /** Counts records that go into the answer. */
  addReturned(entries: number, bytes: number): Refusal | undefined {
    this.returnedEntries += entries
    this.returnedBytes += bytes
    const isTooLarge =
      this.returnedBytes > RangeRequest.maxResultBytes || this.returnedEntries > RangeRequest.maxScannedKeys
    return isTooLarge ? new KvError.ResultTooLarge({ bytes: this.returnedBytes }) : undefined
  }

  /** Counts keys that have to be visited, whether or not they go into the answer. */
  addScanned(keys: number): Refusal | undefined {
    this.scannedKeys += keys
    const count = this.scannedKeys
    return count > RangeRequest.maxScannedKeys ? new KvError.RangeTooLarge({ count }) : undefined
  }

  /** Counts the bytes of a value that a request with `sortBy: "value"` has to compare. */
  addSorted(valueBytes: number): Refusal | undefined {
    this.sortedBytes += valueBytes
    const bytes = this.sortedBytes
    return bytes > RangeRequest.maxResultBytes ? new KvError.ResultTooLarge({ bytes }) : undefined
  }

  /**
   * Whether the answer stays within the page limits with this record. The first record always fits, because
   * otherwise a client that reads page after page could never get past a record that is larger than a page.
   */
  pageHasSpaceFor({ byteLength }: Uint8Array): boolean {
    if (this.returnedEntries === 0) return true
    return (
      this.returnedEntries < RangeRequest.maxPageEntries &&
      this.returnedBytes + byteLength <= RangeRequest.maxPageBytes
    )
  }
}

/** The number of keys in a range. It has the same fast path as `keysOf`. */
const countOf = (records: ReadableRecords, range: KeyRange.Bounds): number => {
  if (KeyRange.isOneKey(range)) return records.bytesOf(range.from) === undefined ? 0 : 1
  return records.keys.count(range)
}

/**
 * The keys of a range, in order. Most ranges name a single key, which is looked up directly, without a search
 * in the ordered index.
 */
export const keysOf = (
  records: ReadableRecords,
  range: KeyRange.Bounds,
  isReversed = false
): Iterable<string> => {
  if (KeyRange.isOneKey(range)) return records.bytesOf(range.from) === undefined ? [] : [range.from]
  return isReversed ? records.keys.withinReversed(range) : records.keys.within(range)
}

/**
 * A key with what it is sorted by. A field that the request does not sort by is the same for all keys (0, or
 * no bytes), so one comparison serves every `sortBy`.
 */
interface SortableKey {
  readonly key: string
  /** The entry's `version`, `createRevision` or `revision`. */
  readonly number: number
  readonly value: Uint8Array
}

/**
 * The keys that pass the filters, in the requested order. `count` is the number of keys in the range. Entries
 * that tie stay in the ascending order of their keys, even in a reversed read, as in etcd.
 */
const filterAndSort = (
  records: ReadableRecords,
  request: RangeRequest.RangeRequest,
  count: number,
  usage: Usage
): Iterable<string> | Refusal => {
  // Count every key once now, so that a range with too many keys is refused before any is visited. The loop
  // adds the rest of each long key's weight.
  const tooManyKeys = usage.addScanned(count)
  if (tooManyKeys !== undefined) return tooManyKeys

  const { isReversed = false, range, sortBy = "key" } = request
  const selected: Array<SortableKey> = []
  // With `sortBy: "key"`, all keys tie in the stable sort below, so they must be visited in their final
  // order.
  for (const key of keysOf(records, range, isReversed && sortBy === "key")) {
    const keysTooLong = usage.addScanned(weigh(key) - 1)
    if (keysTooLong !== undefined) return keysTooLong
    const record = records.bytesOf(key)!
    if (!passesFilters(record, request)) continue
    const number = sortBy === "key" || sortBy === "value" ? 0 : RecordFormat.numberIn(record, sortBy)
    const value = sortBy === "value" ? RecordFormat.entryIn(record).value : noBytes
    const valuesTooLarge = usage.addSorted(value.byteLength)
    if (valuesTooLarge !== undefined) return valuesTooLarge
    selected.push({ key, number, value })
  }
  const sign = isReversed ? -1 : 1
  return selected
    .toSorted((one, other) => sign * (one.number - other.number || compareBytes(one.value, other.value)))
    .map(({ key }) => key)
}

const passesFilters = (record: Uint8Array, request: RangeRequest.RangeRequest): boolean =>
  isBetween(RecordFormat.numberIn(record, "revision"), request.minRevision, request.maxRevision) &&
  isBetween(
    RecordFormat.numberIn(record, "createRevision"),
    request.minCreateRevision,
    request.maxCreateRevision
  )

const isBetween = (number: number, min = -Infinity, max = Infinity): boolean => number >= min && number <= max

/** Compares lexicographically. The result is negative if `one` sorts first, and 0 if they are equal. */
export const compareBytes = (one: Uint8Array, other: Uint8Array): number => {
  const common = Math.min(one.byteLength, other.byteLength)
  for (let at = 0; at < common; at++) if (one[at] !== other[at]) return one[at]! - other[at]!
  return one.byteLength - other.byteLength
}

/**
 * The part of `range` that is left to read after `lastKey`. That is `undefined` if no entry was returned,
 * because earlier operations of the transaction had filled the page.
 */
const restOf = (
  range: KeyRange.Bounds,
  lastKey: string | undefined,
  isReversed: boolean
): KeyRange.Bounds => {
  if (lastKey === undefined) return range
  // `to` is exclusive, but `from` is inclusive. Appending a zero byte gives the first bound after a key.
  return isReversed ? { from: range.from, to: lastKey } : { from: `${lastKey}\0`, to: range.to }
}
