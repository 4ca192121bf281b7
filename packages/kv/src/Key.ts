/**
 * Keys are any bytes, in byte order, and the API passes them as strings. A key that is valid UTF-8 is the ordinary text,
 * so most applications do not need this module. Any other byte is one of the lone surrogates U+DC80 to U+DCFF, as with
 * Python's `surrogateescape` (PEP 383).
 *
 * @since 0.1.0
 */
import * as KeyText from "./internal/store/KeyText.ts"
import * as KvKey from "./internal/store/KvKey.ts"

/**
 * The string of a key, a prefix or the bound of a range. It accepts any bytes, and `toBytes` returns them.
 *
 * @example
 * ```ts
 * import * as Key from "@effect-raft/kv/Key"
 *
 * const key = Key.fromBytes(Uint8Array.of(0x61, 0xff)) // "a\udcff"
 * const bytes = Key.toBytes(key)
 * ```
 *
 * @category conversions
 * @since 0.1.0
 */
export const fromBytes: (bytes: Uint8Array) => string = KeyText.fromBytes

/**
 * The bytes of a key, a prefix or the bound of a range.
 *
 * @category conversions
 * @since 0.1.0
 */
export const toBytes: (key: string) => Uint8Array = KeyText.toBytes

/**
 * Compares keys in the store's order, which `<` does not: negative if `one` is first, 0 if they are equal.
 *
 * @category functions
 * @since 0.1.0
 */
export const compare: (one: string, other: string) => number = KeyText.compare

/**
 * Why a string is not a key: it is empty, longer than `maxBytes`, or not the string of any bytes. `undefined` for a key.
 *
 * @category functions
 * @since 0.1.0
 */
export const validate: (key: string) => string | undefined = KvKey.validate

/**
 * The size of the longest key. A prefix or the bound of a range can be twice as long.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxBytes: number = KvKey.maxKeyBytes
