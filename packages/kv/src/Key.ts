/**
 * Keys are arbitrary bytes, sorted in byte order, and the API passes them as strings. A key that is valid
 * UTF-8 is ordinary text, so most applications do not need this module. Any other byte maps to one of the
 * lone surrogates U+DC80 to U+DCFF, as with Python's `surrogateescape` (PEP 383).
 *
 * @since 0.1.0
 */
import * as KeyText from "./internal/store/KeyText.ts"
import * as KvKey from "./internal/store/KvKey.ts"

/**
 * Converts a key, prefix or range bound to a string. It accepts any bytes, and `toBytes` returns them.
 *
 * **Example**
 *
 * ```ts
 * import * as Key from "@effect-raft/kv/Key"
 *
 * const key = Key.fromBytes(Uint8Array.of(0x61, 0xff)) // "a\udcff"
 * const bytes = Key.toBytes(key)
 * ```
 *
 * @since 0.1.0
 * @category conversions
 */
export const fromBytes: (bytes: Uint8Array) => string = KeyText.fromBytes

/**
 * Converts a key, prefix or range bound to bytes.
 *
 * @since 0.1.0
 * @category conversions
 */
export const toBytes: (key: string) => Uint8Array = KeyText.toBytes

/**
 * Compares keys in the store's order, which `<` does not: negative if `one` sorts first, 0 if they are equal.
 *
 * @since 0.1.0
 * @category functions
 */
export const compare: (one: string, other: string) => number = KeyText.compare

/**
 * Returns why a string is not a valid key: it is empty, is longer than `maxBytes`, or does not represent any
 * byte sequence. Returns `undefined` for a valid key.
 *
 * @since 0.1.0
 * @category functions
 */
export const validate: (key: string) => string | undefined = KvKey.validate

/**
 * The maximum size of a key. A prefix or range bound can be twice as long.
 *
 * @since 0.1.0
 * @category constants
 */
export const maxBytes: number = KvKey.maxKeyBytes
