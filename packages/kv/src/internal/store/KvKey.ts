/** Keys: 1 to `maxKeyBytes` bytes, as the strings of `KeyText`. */
import { reject } from "./Invalid.ts"
import * as KeyText from "./KeyText.ts"

/** The longest key, in bytes. */
export const maxKeyBytes = 4096

/**
 * The size of the buffer for `encode`. It is larger than a key, because Node can omit a last character that
 * fits exactly (https://github.com/nodejs/node/issues/65994).
 */
const capacityBytes = maxKeyBytes + 4

const encoder = new TextEncoder()
const scratch = new Uint8Array(capacityBytes)

/**
 * Encodes a valid key, and returns its size in bytes. Without `bytes`, the key is stored until `place` copies
 * it, because the caller needs the size to allocate a buffer.
 */
export const encode = (key: string, bytes: Uint8Array = scratch): number => {
  if (writePlain(key, bytes)) return key.length
  if (key.isWellFormed()) return encoder.encodeInto(key, bytes).written
  const escaped = KeyText.viewBytes(key)
  bytes.set(escaped)
  return escaped.byteLength
}

/** Copies the key that was last encoded without a buffer, and has `size` bytes, to `bytes` at `start`. */
export const place = (bytes: Uint8Array, start: number, size: number): void => {
  // For a short key, a loop is faster than a view.
  if (size > maxPlainLength) bytes.set(scratch.subarray(0, size), start)
  else for (let at = 0; at < size; at++) bytes[start + at] = scratch[at]!
}

/** Most keys are short ASCII texts, for which a loop is faster than the encoder. */
const maxPlainLength = 64
const lastAscii = 0x7f

/** Writes a short ASCII key to `bytes`. Returns `false` for other keys. */
const writePlain = (key: string, bytes: Uint8Array): boolean => {
  if (key.length > maxPlainLength) return false
  for (let at = 0; at < key.length; at++) {
    const character = key.charCodeAt(at)
    if (character > lastAscii) return false
    bytes[at] = character
  }
  return true
}

/** The largest size of a UTF-16 code unit in UTF-8. */
const maxBytesPerCharacter = 3

/** Why `key` is invalid; `undefined` if it is valid. */
export const validate = (key: string): string | undefined => {
  if (key.length === 0) return "a key must not be empty"
  if (key.length * maxBytesPerCharacter > maxKeyBytes) {
    const { byteLength } = KeyText.viewBytes(key)
    if (byteLength > maxKeyBytes) return tooLong(byteLength)
  }
  return KeyText.validate(key)
}

/** Reads the key from `start` to `end`. Throws a `SchemaError` if it is invalid. */
export const fromBytes = (bytes: Uint8Array, start: number, end: number): string => {
  if (end - start > maxKeyBytes) return reject(tooLong(end - start))
  return end === start ? reject(validate("")!) : KeyText.fromBytes(bytes.subarray(start, end))
}

/**
 * How many keys this one counts as in the limits of a request and of a lease: one for each 512 characters or
 * part of them. The work for a key grows with its length, most of all if it is not UTF-8.
 */
export const weigh = (key: string): number => Math.ceil(key.length / 512)

/** Why a key of this size is invalid. */
export const tooLong = (bytes: number): string =>
  `a key can be at most ${maxKeyBytes} bytes; this one is ${bytes}`

/** V8 stores integers of this size without an object. */
export const hashBits = 31

/** A key for a lookup: its bytes and their hash. It is reused, so that a lookup creates no object. */
export class KeyProbe {
  /** 0 for an invalid key, which is never found. */
  length = 0
  hash = 0
  private bytes: Uint8Array
  private start = 0
  /** The buffer for keys that are given as text. */
  private readonly own = new Uint8Array(capacityBytes)

  constructor() {
    this.bytes = this.own
  }

  ofText(key: string): this {
    if (writePlain(key, this.own)) return this.in(this.own, 0, key.length)
    if (validate(key) !== undefined) return this.in(this.own, 0, 0)
    return this.in(this.own, 0, encode(key, this.own))
  }

  /** Uses the `length` bytes from `start` as the key. They must not change during the lookup. */
  in(bytes: Uint8Array, start: number, length: number): this {
    this.bytes = bytes
    this.start = start
    this.length = length
    this.hash = hashOf(bytes, start, start + length)
    return this
  }

  /** Compares this key with another one: negative if this one is first, 0 if they are equal. */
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

/** FNV-1a, with the last steps of MurmurHash3, so that the first bits depend on all bytes. */
const hashOf = (bytes: Uint8Array, start: number, end: number): number => {
  let hash = 0x811c9dc5
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (hash ^ (hash >>> 13)) >>> (32 - hashBits)
}
