/**
 * Converts, compares and validates the keys of the key-value store.
 *
 * Keys are arbitrary bytes, sorted in byte order, but the API passes them as strings. A key that is valid
 * UTF-8 is ordinary text, so most applications do not need this module. A byte that is not part of valid
 * UTF-8 is represented by one of the lone surrogates U+DC80 to U+DCFF, as with Python's `surrogateescape`
 * (PEP 383).
 *
 * @since 0.1.0
 */
import * as KeyText from "./internal/store/KeyText.ts"
import * as KvKey from "./internal/store/KvKey.ts"

/**
 * Converts the bytes of a key, prefix or range bound to a string. It accepts any bytes, and `toBytes` turns
 * the string back into the same bytes.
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
 * Compares two keys by their bytes, as the store orders them. The result is negative if `one` sorts first, 0
 * if they are equal, and positive otherwise. JavaScript's `<` compares UTF-16 code units, which can give a
 * different order.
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
 * The maximum size of a key, in bytes. A prefix or range bound can be twice as long.
 *
 * @since 0.1.0
 * @category constants
 */
export const maxBytes: number = KvKey.maxKeyBytes
