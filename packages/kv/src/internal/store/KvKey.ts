/**
 * Validates, encodes and hashes the keys of the store, for the codecs of commands and for lookups.
 *
 * A key is any sequence of 1 to `maxKeyBytes` bytes. The API represents it as a string: valid UTF-8 is
 * ordinary text, and every other byte is escaped as a lone surrogate (see `KeyText`). This code runs for each
 * read and write, so it reuses its buffers instead of allocating.
 */
import { reject } from "./Invalid.ts"
import * as KeyText from "./KeyText.ts"

/** The longest key, in bytes. */
export const maxKeyBytes = 4096

/**
 * The size of a buffer for `encode`. It is larger than the longest key, because Node's `encodeInto` can omit
 * a last character that fits exactly (https://github.com/nodejs/node/issues/65994).
 */
const capacityBytes = maxKeyBytes + 4

const encoder = new TextEncoder()
/** Holds the key that `encode` was last called with, if that call passed no buffer. */
const scratch = new Uint8Array(capacityBytes)

/**
 * Encodes a valid key into `bytes`, and returns its size in bytes.
 *
 * A caller that needs the size before it can allocate its buffer omits `bytes`, and then calls `copyEncoded`
 * to copy the key. The next such call overwrites the key, so there must be none in between.
 */
export const encode = (key: string, bytes: Uint8Array = scratch): number => {
  if (writeShortAscii(key, bytes)) return key.length
  if (key.isWellFormed()) return encoder.encodeInto(key, bytes).written
  const escaped = KeyText.viewBytes(key)
  bytes.set(escaped)
  return escaped.byteLength
}

/**
 * Copies the key that was last encoded without a buffer to `bytes` at `start`. `size` is what `encode`
 * returned.
 */
export const copyEncoded = (bytes: Uint8Array, start: number, size: number): void => {
  // For a short key, a loop is faster than creating the view that `set` needs.
  if (size > maxShortLength) bytes.set(scratch.subarray(0, size), start)
  else for (let at = 0; at < size; at++) bytes[start + at] = scratch[at]!
}

/** Most keys are ASCII texts of at most this length, for which a loop is faster than `TextEncoder`. */
const maxShortLength = 64
const lastAscii = 0x7f

/** Writes a short ASCII key to `bytes`. For any other key it returns `false`, and may have written a part. */
const writeShortAscii = (key: string, bytes: Uint8Array): boolean => {
  if (key.length > maxShortLength) return false
  for (let at = 0; at < key.length; at++) {
    const character = key.charCodeAt(at)
    if (character > lastAscii) return false
    bytes[at] = character
  }
  return true
}

/** The largest size of a UTF-16 code unit in UTF-8. */
const maxBytesPerCharacter = 3

const emptyKeyMessage = "a key must not be empty"

/** Returns the reason why `key` is invalid, or `undefined` if it is valid. */
export const validate = (key: string): string | undefined => {
  if (key.length === 0) return emptyKeyMessage
  // Measuring a key means encoding it, so skip that if the key is too short to exceed the limit.
  if (key.length * maxBytesPerCharacter > maxKeyBytes) {
    const { byteLength } = KeyText.viewBytes(key)
    if (byteLength > maxKeyBytes) return tooLong(byteLength)
  }
  return KeyText.validate(key)
}

/** Reads the key from `start` to `end`. Throws a `SchemaError` if it is invalid. */
export const fromBytes = (bytes: Uint8Array, start: number, end: number): string => {
  if (end - start > maxKeyBytes) return reject(tooLong(end - start))
  if (end === start) return reject(emptyKeyMessage)
  return KeyText.fromBytes(bytes.subarray(start, end))
}

/**
 * Returns how many keys this key counts as, in the limits on the number of keys of a request and of a lease:
 * one for each 512 characters, rounded up. A long key counts as several because the work for a key grows with
 * its length, most of all if it is not UTF-8.
 */
export const weigh = (key: string): number => Math.ceil(key.length / 512)

/** The message for a key that is longer than `maxKeyBytes`. */
export const tooLong = (bytes: number): string =>
  `a key can be at most ${maxKeyBytes} bytes; this one is ${bytes}`

/** The size of a key's hash. V8 stores integers of this size without allocating an object. */
export const hashBits = 31

/**
 * The key that a lookup searches for: its bytes and their hash. The owner of a probe loads each key into it
 * with `loadText` or `loadBytes`, which replaces the previous key, so that a lookup creates no object.
 */
export class KeyProbe {
  /** The size of the key in bytes. It is 0 for an invalid key, which is not found because no key is empty. */
  length = 0
  hash = 0
  /**
   * The buffer that contains the key, from `start` on: `textBuffer`, or the one that was passed to
   * `loadBytes`.
   */
  private bytes: Uint8Array
  private start = 0
  /** The buffer into which `loadText` encodes. */
  private readonly textBuffer = new Uint8Array(capacityBytes)

  constructor() {
    this.bytes = this.textBuffer
  }

  /** Loads a key that is given as text, and that may be invalid. */
  loadText(key: string): this {
    if (writeShortAscii(key, this.textBuffer)) return this.loadBytes(this.textBuffer, 0, key.length)
    if (validate(key) !== undefined) return this.loadBytes(this.textBuffer, 0, 0)
    return this.loadBytes(this.textBuffer, 0, encode(key, this.textBuffer))
  }

  /** Loads the `length` bytes from `start` on. They are not copied, and must not change during the lookup. */
  loadBytes(bytes: Uint8Array, start: number, length: number): this {
    this.bytes = bytes
    this.start = start
    this.length = length
    this.hash = hashOf(bytes, start, start + length)
    return this
  }

  /**
   * Compares the bytes of two keys. The result is negative if this key sorts first, and 0 if they are equal.
   */
  compareTo(bytes: Uint8Array, start: number, length: number): number {
    const common = Math.min(length, this.length)
    for (let at = 0; at < common; at++) {
      const difference = this.bytes[this.start + at]! - bytes[start + at]!
      if (difference !== 0) return difference
    }
    return this.length - length
  }

  copyTo(bytes: Uint8Array, start: number): void {
    for (let at = 0; at < this.length; at++) bytes[start + at] = this.bytes[this.start + at]!
  }
}

/** Adds a key to the checksum of a set of keys, which starts at 0 and does not depend on their order. */
export const addToChecksum = (checksum: number, key: KeyProbe): number => (checksum + key.hash) | 0

/**
 * FNV-1a, followed by mixing steps from the end of MurmurHash3. `HashIndex` goes by the highest bits of a
 * hash, and the mixing makes those depend on all bytes of the key.
 */
const hashOf = (bytes: Uint8Array, start: number, end: number): number => {
  let hash = 0x811c9dc5
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (hash ^ (hash >>> 13)) >>> (32 - hashBits)
}
