/**
 * Ranges of keys, for reads, transactions and watches. Keys are ordered by their bytes, which is not always
 * the order of JavaScript's `<` (see `KeyText`).
 *
 * A caller describes a range as a `KeyRange`, which has three forms. `from` converts each of them to
 * `Bounds`, the one form that the key-value store works with.
 */
import * as KeyText from "./KeyText.ts"
import * as KvKey from "./KvKey.ts"

/**
 * One key, all keys with a prefix, or all keys from `from` up to but excluding `to`. Without `from` it begins
 * at the first key, and without `to` it ends after the last.
 */
export type KeyRange =
  | string
  | { readonly prefix: string }
  | { readonly from?: string | undefined; readonly to?: string | null | undefined }

/**
 * The keys from `from` up to but excluding `to`, or through the last key if `to` is `null`. The bounds need
 * not be valid keys.
 */
export interface Bounds {
  readonly from: string
  readonly to: string | null
}

/** Converts a range to its bounds, without validating them. */
export const from = (range: KeyRange): Bounds => {
  // No key sorts between a key and the same key followed by a zero byte.
  if (typeof range === "string") return { from: range, to: `${range}\0` }
  if ("prefix" in range) return { from: range.prefix, to: endOfPrefix(range.prefix) }
  return { from: range.from ?? "", to: range.to ?? null }
}

/** Returns the reason why a caller's range is invalid, or `undefined` if it is valid. */
export const validate = (range: KeyRange): string | undefined =>
  typeof range === "string" ? KvKey.validate(range) : validateBounds(from(range))

/**
 * The longest bound. It exceeds the longest key, because a bound can be a key with more characters after it.
 * Without a limit, a huge bound would make every comparison with it expensive.
 */
export const maxBoundBytes = 2 * KvKey.maxKeyBytes

const validateLength = (bound: string): string | undefined => {
  // A UTF-16 code unit takes at most 3 bytes, so a short bound need not be encoded to measure it.
  if (3 * bound.length <= maxBoundBytes) return undefined
  const { byteLength } = KeyText.toBytes(bound)
  return byteLength > maxBoundBytes
    ? `a range bound is ${byteLength} bytes; at most ${maxBoundBytes} are allowed`
    : undefined
}

/** Returns the reason why the bounds are invalid, or `undefined` if they are valid. */
export const validateBounds = ({ from, to }: Bounds): string | undefined =>
  validateLength(from) ?? validateLength(to ?? "") ?? KeyText.validate(from) ?? KeyText.validate(to ?? "")

/** Whether the range can hold only one key, which is `from`. */
export const isOneKey = ({ from, to }: Bounds): boolean => to === `${from}\0`

/** Whether a key is in the range. */
export const contains = ({ from, to }: Bounds, key: string): boolean =>
  KeyText.compare(from, key) <= 0 && (to === null || KeyText.compare(key, to) < 0)

/**
 * Returns the smallest bound that sorts after all keys with this prefix: for "ab", it is "ac". A byte 0xff
 * cannot be incremented, so trailing ones are dropped first. If no byte is left, the keys with the prefix run
 * to the very end, and the result is `null`.
 */
const endOfPrefix = (prefix: string): string | null => {
  const bytes = KeyText.toBytes(prefix)
  const last = bytes.findLastIndex((byte) => byte < 0xff)
  if (last < 0) return null
  bytes[last]! += 1
  return KeyText.fromBytes(bytes.subarray(0, last + 1))
}
