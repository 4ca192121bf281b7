/**
 * A leaf of the `KeyOrder`. It is a slotted page: the bytes of its keys, and their offsets in the order of
 * the keys. So there is no object for a key.
 */
import * as KeyText from "./KeyText.ts"
import type { KeyProbe } from "./KvKey.ts"

/** The length of a key, before its bytes. */
export const lengthBytes = 2
/** Capacity for at least three keys. */
const maxBytes = 16 * 1024
const maxKeys = 1024

export class KeyLeaf {
  /** The only order that may write to this leaf; others copy it first. */
  readonly owner: object
  /** No key is before it. As `KeyText.toLatin1` returns it. */
  readonly from: string
  size = 0
  private filledBytes = 0
  /** The size of its keys, without those that were removed. */
  private liveBytes = 0
  private readonly offsets = new Uint16Array(maxKeys)
  private readonly bytes = new Uint8Array(maxBytes)

  constructor(owner: object, from: string) {
    this.owner = owner
    this.from = from
  }

  /** An empty leaf for the key that is at `start` in `bytes`, after its length, and for later ones. */
  static beginningWith(owner: object, bytes: Uint8Array, start: number): KeyLeaf {
    return new KeyLeaf(owner, KeyText.toLatin1(textAt(bytes, start)))
  }

  hasCapacityFor(keyBytes: number): boolean {
    return this.size < maxKeys && this.filledBytes + lengthBytes + keyBytes <= maxBytes
  }

  /** Whether it is filled to at most this part, without the keys that were removed. */
  isFilledTo(part: number): boolean {
    return this.liveBytes <= part * maxBytes && this.size <= part * maxKeys
  }

  /** The place of the first key that is not before `key`. */
  find(key: KeyProbe): number {
    let low = 0
    let high = this.size
    while (low < high) {
      const middle = (low + high) >>> 1
      const offset = this.offsets[middle]!
      if (key.compareTo(this.bytes, offset + lengthBytes, lengthAt(this.bytes, offset)) > 0) low = middle + 1
      else high = middle
    }
    return low
  }

  insert(at: number, key: KeyProbe): void {
    const offset = this.take(at, key.length)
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

  /** Adds a key after all others. It is at `start` in `bytes`, after its length. */
  push(bytes: Uint8Array, start: number): void {
    const length = lengthAt(bytes, start)
    const offset = this.take(this.size, length)
    for (let i = 0; i < lengthBytes + length; i++) this.bytes[offset + i] = bytes[start + i]!
  }

  /** As `push`, for as many complete keys from `start` as fit. Returns their end. */
  fill(bytes: Uint8Array, start: number): number {
    const offset = this.filledBytes
    let end = start
    while (isComplete(bytes, end) && this.hasCapacityFor(lengthAt(bytes, end))) {
      const length = lengthAt(bytes, end)
      this.take(this.size, length)
      end += lengthBytes + length
    }
    this.bytes.set(bytes.subarray(start, end), offset)
    return end
  }

  /** A copy of the keys from one place to another. */
  copy(owner: object, from = 0, to = this.size): KeyLeaf {
    const copy =
      from === 0
        ? new KeyLeaf(owner, this.from)
        : KeyLeaf.beginningWith(owner, this.bytes, this.offsets[from]!)
    return copy.append(this, from, to)
  }

  /** Adds keys of a leaf whose keys are after those of this one. */
  append(other: KeyLeaf, from = 0, to = other.size): this {
    for (let at = from; at < to; at++) this.push(other.bytes, other.offsets[at]!)
    return this
  }

  /** The keys that were pushed, each after its length. */
  get pushed(): Uint8Array {
    return this.bytes.subarray(0, this.filledBytes)
  }

  /** Reserves space for a key, and returns its offset. */
  private take(at: number, keyBytes: number): number {
    const offset = this.filledBytes
    if (at < this.size) this.offsets.copyWithin(at + 1, at, this.size)
    this.offsets[at] = offset
    this.size += 1
    this.filledBytes += lengthBytes + keyBytes
    this.liveBytes += lengthBytes + keyBytes
    return offset
  }
}

/** The length of the key that is at `start`. */
export const lengthAt = (bytes: Uint8Array, start: number): number => bytes[start]! + 256 * bytes[start + 1]!

/** Whether all of the key at `start` is in `bytes`. */
export const isComplete = (bytes: Uint8Array, start: number): boolean =>
  start + lengthBytes <= bytes.length && start + lengthBytes + lengthAt(bytes, start) <= bytes.length

/** The key that is at `start`, after its length. */
export const textAt = (bytes: Uint8Array, start: number): string =>
  KeyText.fromBytes(bytes.subarray(start + lengthBytes, start + lengthBytes + lengthAt(bytes, start)))
