/**
 * A leaf of `KeyOrder`, the sorted index of the store's keys. It holds a run of adjacent keys.
 *
 * A leaf is a slotted page, so there is no object for each key. New keys are appended to one buffer, and a
 * separate array lists their offsets in sorted order. A parameter `at` is an index into that order. Removing
 * a key removes only its offset. Its bytes stay in the buffer until the leaf is copied.
 *
 * The buffer holds _packed_ keys: the length in bytes (uint16, little-endian), followed by the bytes.
 * Snapshots list the keys in the same form, so `KvSnapshot` also uses the functions at the end of this file.
 */
import * as KeyText from "./KeyText.ts"
import type { KeyProbe } from "./KvKey.ts"

/** The size of the length with which a packed key starts. */
export const lengthBytes = 2
/** The size of a leaf's buffer. It has space for three keys of the maximum length, `KvKey.maxKeyBytes`. */
const maxBytes = 16 * 1024
const maxKeys = 1024

export class KeyLeaf {
  /** The leaf may be changed only by the `KeyOrder` whose current `owner` is this token. */
  readonly owner: object
  /**
   * No key of this leaf sorts before this bound, and all keys of earlier leaves do. It has one character for
   * each byte (`KeyText.toLatin1`), so that `<` compares bytes.
   */
  readonly lowerBound: string
  /** The number of keys. */
  size = 0
  /** How much of `bytes` has been written, including keys that were removed since. */
  private filledBytes = 0
  /** The packed size of the keys that have not been removed. */
  private liveBytes = 0
  private readonly offsets = new Uint16Array(maxKeys)
  private readonly bytes = new Uint8Array(maxBytes)

  constructor(owner: object, lowerBound: string) {
    this.owner = owner
    this.lowerBound = lowerBound
  }

  /** Creates an empty leaf whose lower bound is the packed key at `start` in `bytes`. */
  static beginningWith(owner: object, bytes: Uint8Array, start: number): KeyLeaf {
    return new KeyLeaf(owner, KeyText.toLatin1(textAt(bytes, start)))
  }

  hasCapacityFor(keyBytes: number): boolean {
    return this.size < maxKeys && this.filledBytes + lengthBytes + keyBytes <= maxBytes
  }

  /**
   * Whether the keys take at most this fraction of the capacity, both in bytes and in number. Removed keys do
   * not count.
   */
  isFilledAtMost(fraction: number): boolean {
    return this.liveBytes <= fraction * maxBytes && this.size <= fraction * maxKeys
  }

  /** The index of the first key that does not sort before `key`, or `size` if there is none. */
  find(key: KeyProbe): number {
    let low = 0
    let high = this.size
    while (low < high) {
      const middle = (low + high) >>> 1
      const offset = this.offsets[middle]!
      const order = key.compareTo(this.bytes, offset + lengthBytes, lengthAt(this.bytes, offset))
      if (order > 0) low = middle + 1
      else high = middle
    }
    return low
  }

  /**
   * Inserts a key at the index that `find` returned for it. The caller must have checked `hasCapacityFor`.
   */
  insert(at: number, key: KeyProbe): void {
    const offset = this.allocate(at, key.length)
    this.bytes[offset] = key.length & 0xff
    this.bytes[offset + 1] = key.length >>> 8
    key.copyTo(this.bytes, offset + lengthBytes)
  }

  remove(at: number): void {
    this.liveBytes -= lengthBytes + lengthAt(this.bytes, this.offsets[at]!)
    this.offsets.copyWithin(at, at + 1, this.size)
    this.size -= 1
  }

  textAt(at: number): string {
    return textAt(this.bytes, this.offsets[at]!)
  }

  /** Adds the packed key at `start` in `bytes`, which must fit, and must sort after all keys of the leaf. */
  push(bytes: Uint8Array, start: number): void {
    const length = lengthAt(bytes, start)
    const offset = this.allocate(this.size, length)
    for (let i = 0; i < lengthBytes + length; i++) this.bytes[offset + i] = bytes[start + i]!
  }

  /**
   * Like `push`, for all the packed keys from `start` on, until one is truncated or does not fit. Returns the
   * offset in `bytes` after the last key that it added.
   */
  fill(bytes: Uint8Array, start: number): number {
    const offset = this.filledBytes
    let end = start
    while (isComplete(bytes, end) && this.hasCapacityFor(lengthAt(bytes, end))) {
      const length = lengthAt(bytes, end)
      this.allocate(this.size, length)
      end += lengthBytes + length
    }
    // The keys are adjacent both in `bytes` and in the leaf, so one call copies them all.
    this.bytes.set(bytes.subarray(start, end), offset)
    return end
  }

  /**
   * Returns a new leaf with the keys from the index `from` up to but excluding `to`. Its buffer is compact:
   * it has the keys in sorted order, and no removed ones.
   */
  copy(owner: object, from = 0, to = this.size): KeyLeaf {
    const copy =
      from === 0
        ? new KeyLeaf(owner, this.lowerBound)
        : KeyLeaf.beginningWith(owner, this.bytes, this.offsets[from]!)
    return copy.append(this, from, to)
  }

  /**
   * Adds the keys of `other` from the index `from` up to but excluding `to`. They must fit, and must sort
   * after all keys of this leaf.
   */
  append(other: KeyLeaf, from = 0, to = other.size): this {
    for (let at = from; at < to; at++) this.push(other.bytes, other.offsets[at]!)
    return this
  }

  /**
   * The written part of the buffer. Use it only on a fresh `copy`: after an `insert` or a `remove`, it can be
   * out of order, or contain removed keys.
   */
  get packedKeys(): Uint8Array {
    return this.bytes.subarray(0, this.filledBytes)
  }

  /**
   * Reserves space for a packed key at the end of the buffer, and inserts its offset at the index `at`.
   * Returns that offset, at which the caller must write the key.
   */
  private allocate(at: number, keyBytes: number): number {
    const offset = this.filledBytes
    if (at < this.size) this.offsets.copyWithin(at + 1, at, this.size)
    this.offsets[at] = offset
    this.size += 1
    this.filledBytes += lengthBytes + keyBytes
    this.liveBytes += lengthBytes + keyBytes
    return offset
  }
}

/** The length of the packed key at `start`, without its `lengthBytes`. */
export const lengthAt = (bytes: Uint8Array, start: number): number => bytes[start]! + 256 * bytes[start + 1]!

/**
 * Whether all of the packed key at `start` is in `bytes`. A chunk of a snapshot can end in the middle of a
 * key.
 */
export const isComplete = (bytes: Uint8Array, start: number): boolean =>
  start + lengthBytes <= bytes.length && start + lengthBytes + lengthAt(bytes, start) <= bytes.length

/** Decodes the packed key at `start`. */
export const textAt = (bytes: Uint8Array, start: number): string =>
  KeyText.fromBytes(bytes.subarray(start + lengthBytes, start + lengthBytes + lengthAt(bytes, start)))
