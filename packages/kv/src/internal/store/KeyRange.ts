/** Ranges of keys, in the order of their bytes. */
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

export const from = (range: KeyRange): Bounds => {
  if (typeof range === "string") return { from: range, to: `${range}\0` }
  if ("prefix" in range) return { from: range.prefix, to: endOfPrefix(range.prefix) }
  return { from: range.from ?? "", to: range.to ?? null }
}

/** Why a range that a caller has given is invalid; `undefined` if it is valid. */
export const validate = (range: KeyRange): string | undefined =>
  typeof range === "string" ? KvKey.validate(range) : validateBounds(from(range))

/** A bound can be a key with more characters after it. The limit keeps comparisons with it cheap. */
const maxBoundBytes = 2 * KvKey.maxKeyBytes

const tooLong = (bound: string): string | undefined => {
  // A UTF-16 code unit takes at most 3 bytes.
  if (3 * bound.length <= maxBoundBytes) return undefined
  const { byteLength } = KeyText.toBytes(bound)
  return byteLength > maxBoundBytes
    ? `a range bound is ${byteLength} bytes; at most ${maxBoundBytes} are allowed`
    : undefined
}

/** Why the bounds of a range are invalid; `undefined` if they are valid. */
export const validateBounds = ({ from, to }: Bounds): string | undefined =>
  tooLong(from) ?? tooLong(to ?? "") ?? KeyText.validate(from) ?? KeyText.validate(to ?? "")

/** Whether the range can hold only one key, which is `from`. */
export const isOneKey = ({ from, to }: Bounds): boolean => to === `${from}\0`

/** Whether a key is in the range. */
export const contains = ({ from, to }: Bounds, key: string): boolean =>
  KeyText.compare(from, key) <= 0 && (to === null || KeyText.compare(key, to) < 0)

/** The first bound after all keys that begin with the bytes of `prefix`; `null` if there is none. */
const endOfPrefix = (prefix: string): string | null => {
  const bytes = KeyText.toBytes(prefix)
  const last = bytes.findLastIndex((byte) => byte < 0xff)
  if (last < 0) return null
  bytes[last]! += 1
  return KeyText.fromBytes(bytes.subarray(0, last + 1))
}
