/**
 * Chooses the `Range` requests with which `EtcdImport` reads all keys of an etcd cluster, one _page_ each.
 *
 * To answer a request, etcd counts all keys in its range, however small the limit is. If every range reached
 * to the last key, an import would therefore cost etcd time that grows with the square of the number of keys.
 * So a range ends with the last key that has a certain prefix. That prefix gets longer while etcd counts many
 * keys, and loses a byte each time that its keys have all been read.
 */
import * as Arr from "effect/Array"
import type { KeyValue } from "./protocol/KvMessages.ts"

/** What to read next. All keys below `start` have been read. */
export interface Page {
  readonly start: Uint8Array
  /** The range ends after the keys with this prefix. `start` has the prefix too. */
  readonly prefix: Uint8Array
  readonly limit: number
}

/** The parts of etcd's response that decide on the next page. */
interface Found {
  readonly kvs: ReadonlyArray<Pick<KeyValue, "key" | "value">>
  readonly more: boolean
  /** The number of keys in the range, including those beyond the limit. */
  readonly count: number
}

const maxPageKeys = 10_000
/** The size of the keys and values that a page aims for. */
const targetPageBytes = 8 * 1024 * 1024
/**
 * etcd counts this many keys in a few milliseconds. A range that has no more is not narrowed, because
 * widening it again takes a request for each byte of the prefix.
 */
const cheapCount = 50_000

/**
 * Starts at the lowest possible key. The limit is small, because nothing is known yet about the sizes of the
 * values.
 */
export const first: Page = { start: Uint8Array.of(0), prefix: new Uint8Array(), limit: 16 }

/** The range of a page, as fields of etcd's request. */
export const rangeOf = ({
  prefix,
  start
}: Page): { readonly key: Uint8Array; readonly range_end: Uint8Array } => ({
  key: start,
  // As a `range_end`, a zero byte means that the range has no end.
  range_end: findEndOfPrefix(prefix) ?? Uint8Array.of(0)
})

/** Returns the page that follows `page`, or `undefined` if all keys have been read. */
export const next = (page: Page, found: Found): Page | undefined => {
  const { count, kvs, more } = found
  const limit = chooseLimit(page.limit, found)
  if (!more) {
    const end = findEndOfPrefix(page.prefix)
    return end && { start: end, prefix: end.subarray(0, -1), limit }
  }
  const lastKey = kvs.at(-1)!.key
  return {
    // Appending a zero byte gives the lowest key after the last one of this page.
    start: Uint8Array.of(...lastKey, 0),
    prefix: count > cheapCount ? findCommonPrefix(kvs[0]!.key, lastKey) : page.prefix,
    limit
  }
}

/** The total size of these keys and values. */
export const countBytes = (kvs: Found["kvs"]): number =>
  kvs.reduce((bytes, { key, value }) => bytes + key.byteLength + value.byteLength, 0)

/**
 * The limit for the next page: as many keys as fit in `targetPageBytes` if they have the average size of
 * those on the previous page. The limit grows only after a full page, and at most fourfold, because a few
 * small values say little about the rest.
 */
const chooseLimit = (previousLimit: number, { kvs, more }: Found): number => {
  if (kvs.length === 0) return previousLimit
  const keysThatFit = Math.ceil((targetPageBytes * kvs.length) / countBytes(kvs))
  return Math.min(maxPageKeys, more ? 4 * previousLimit : previousLimit, keysThatFit)
}

/**
 * The lowest key above all keys with this prefix. There is none if the prefix is empty, or all bytes are 255.
 */
const findEndOfPrefix = (prefix: Uint8Array): Uint8Array | undefined => {
  const index = prefix.findLastIndex((byte) => byte < 255)
  return index === -1 ? undefined : Uint8Array.of(...prefix.subarray(0, index), prefix[index]! + 1)
}

const findCommonPrefix = (one: Uint8Array, other: Uint8Array): Uint8Array =>
  Uint8Array.from(Arr.takeWhile(one, (byte, index) => byte === other[index]))
