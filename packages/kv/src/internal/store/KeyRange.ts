/** Ranges of keys, in the order of their UTF-8 bytes. */
import * as KvKey from "./KvKey.ts"

/**
 * One key, all keys with a prefix, or all keys from `from` to before `to`. Without `from` it begins at the first key, and without `to` it ends
 * after the last.
 */
export type KeyRange =
  | string
  | { readonly prefix: string }
  | { readonly from?: string | undefined; readonly to?: string | null | undefined }

/** The keys from `from` to before `to`; to the last key if that is `null`. The bounds need not be valid keys. */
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
export const mistakeIn = (range: KeyRange): string | undefined =>
  typeof range === "string" ? KvKey.problemWith(range) : problemWith(from(range))

/** A bound can be a key with more characters after it. The limit keeps comparisons with it cheap. */
const maxBoundBytes = 2 * KvKey.maxKeyBytes

const encoder = new TextEncoder()

const tooLong = (bound: string): string | undefined => {
  // A UTF-16 code unit takes at most 3 bytes.
  if (3 * bound.length <= maxBoundBytes) return undefined
  const { byteLength } = encoder.encode(bound)
  return byteLength > maxBoundBytes
    ? `the bound of a range takes ${byteLength} bytes; at most ${maxBoundBytes} are allowed`
    : undefined
}

/** Why the bounds of a range are invalid; `undefined` if they are valid. */
export const problemWith = ({ from, to }: Bounds): string | undefined =>
  from.isWellFormed() && (to === null || to.isWellFormed())
    ? (tooLong(from) ?? tooLong(to ?? ""))
    : "the bound of a range must be well-formed Unicode; this one has half of a surrogate pair"

/** Whether a key is in the range. */
export const contains = ({ from, to }: Bounds, key: string): boolean =>
  KvKey.compare(from, key) <= 0 && (to === null || KvKey.compare(key, to) < 0)

const lastCodePoint = 0x10ffff

/** The first text after all that begin with `prefix`; `null` if there is none. */
const endOfPrefix = (prefix: string): string | null => {
  const characters = Array.from(prefix)
  while (characters.at(-1)?.codePointAt(0) === lastCodePoint) characters.pop()
  const last = characters.pop()?.codePointAt(0)
  if (last === undefined) return null
  // Surrogates are no characters.
  const next = last === 0xd7ff ? 0xe000 : last + 1
  return characters.join("") + String.fromCodePoint(next)
}
