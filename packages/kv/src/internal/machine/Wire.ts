/**
 * The building blocks of the hand-written codecs in `TxnCodecs`.
 *
 * A message is a sequence of fields without names or type tags, so a `Reader` must read exactly the fields
 * that the `Writer` wrote, in the same order. Numbers are little-endian.
 *
 * | field          | encoding                                         |
 * | -------------- | ------------------------------------------------ |
 * | `name`         | one byte: the index in a list of names           |
 * | `flag`         | one byte: 0 or 1                                 |
 * | `number`       | float64                                          |
 * | `int64`        | int64                                            |
 * | `bytes`, `key` | the length in bytes (uint32), and then the bytes |
 * | `list`         | the number of items (uint32), and then the items |
 */
import type { BinaryCodec } from "@effect-raft/core/BinaryCodec"
import { ByteSlab } from "@effect-raft/core/unstable"
import { reject } from "../store/Invalid.ts"
import * as KeyText from "../store/KeyText.ts"

/**
 * Makes a codec from a pair of functions. Decoding throws a `SchemaError` if `read` runs out of bytes, or
 * leaves some unread.
 */
export const codec = <A>(
  write: (out: Writer, value: A) => void,
  read: (from: Reader) => A
): BinaryCodec<A> => ({
  encode: (value) => {
    const writer = new Writer()
    write(writer, value)
    return writer.finish()
  },
  decode: (bytes) => {
    const reader = new Reader(bytes)
    const value = read(reader)
    reader.finish()
    return value
  }
})

// Every writer starts in this one buffer, and moves to a buffer of its own only if the message outgrows it.
// Sharing it is safe because encoding is synchronous and never nested.
const scratch = new Uint8Array(64 * 1024)
const scratchView = new DataView(scratch.buffer)
/** Allocates the finished messages that are copied out of `scratch`. */
const slab = new ByteSlab()

/**
 * The least free space in a buffer that has just grown, so that the small fields after a large value fit too.
 */
const spareBytes = 4096

const lastAscii = 0x7f

/** Encodes one message. Each method appends a field, and `finish` returns the bytes. */
export class Writer {
  private buffer = scratch
  private view = scratchView
  /** The number of bytes that have been written or reserved. */
  private length = 0

  byte(byte: number): void {
    const at = this.reserve(1)
    this.buffer[at] = byte
  }

  /** Writes `name` as its index in `names`. Throws a `SchemaError` if it is not among them. */
  name<Name>(names: ReadonlyArray<Name>, name: Name): void {
    const index = names.indexOf(name)
    if (index < 0) return reject(`invalid ${String(name)}: expected ${names.join(", ")}`)
    this.byte(index)
  }

  flag(flag: boolean): void {
    this.byte(flag ? 1 : 0)
  }

  number(number: number): void {
    const at = this.reserve(8)
    this.view.setFloat64(at, number, true)
  }

  int64(number: bigint): void {
    const at = this.reserve(8)
    this.view.setBigInt64(at, number, true)
  }

  bytes(bytes: Uint8Array): void {
    this.count(bytes.byteLength)
    const at = this.reserve(bytes.byteLength)
    this.buffer.set(bytes, at)
  }

  /**
   * Writes a key, or the bound of a range, in the format of `bytes`. Most keys are ASCII, for which a loop is
   * faster than `TextEncoder`. So it first writes one byte for each character, and starts over if any of them
   * was not ASCII.
   */
  key(key: string): void {
    const start = this.length
    this.count(key.length)
    const at = this.reserve(key.length)
    let combinedBits = 0
    for (let i = 0; i < key.length; i++) {
      const code = key.charCodeAt(i)
      this.buffer[at + i] = code
      combinedBits |= code
    }
    if (combinedBits <= lastAscii) return
    this.length = start
    this.bytes(KeyText.toBytes(key))
  }

  list<A>(items: ReadonlyArray<A>, write: (out: Writer, item: A) => void): void {
    this.count(items.length)
    for (const item of items) write(this, item)
  }

  /**
   * Returns the message. If it is still in `scratch`, it is copied, because the next writer overwrites that.
   */
  finish(): Uint8Array {
    const written = this.buffer.subarray(0, this.length)
    if (this.buffer !== scratch) return written
    const copy = slab.take(this.length)
    copy.set(written)
    return copy
  }

  private count(count: number): void {
    const at = this.reserve(4)
    this.view.setUint32(at, count, true)
  }

  /**
   * Makes space for `bytes` more bytes, and returns their offset. This may replace `buffer` and `view`, so
   * call it in a statement of its own: `this.view.setUint32(this.reserve(4), …)` could write to the old
   * view.
   */
  private reserve(bytes: number): number {
    const at = this.length
    this.length += bytes
    if (this.length > this.buffer.byteLength) {
      const larger = new Uint8Array(Math.max(2 * at, this.length + spareBytes))
      larger.set(this.buffer.subarray(0, at))
      this.buffer = larger
      this.view = new DataView(larger.buffer)
    }
    return at
  }
}

/**
 * Decodes one message. Each method reads the next field, and throws a `SchemaError` if it is invalid or
 * truncated.
 */
export class Reader {
  private readonly buffer: Uint8Array
  private readonly view: DataView
  /** The offset of the next unread byte. */
  private offset = 0

  constructor(bytes: Uint8Array) {
    this.buffer = bytes
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }

  name<Name>(names: ReadonlyArray<Name>): Name {
    const index = this.buffer[this.take(1)]!
    return names[index] ?? reject(`invalid code ${index}: expected the code for one of ${names.join(", ")}`)
  }

  flag(): boolean {
    return this.name(flags)
  }

  number(): number {
    return this.view.getFloat64(this.take(8), true)
  }

  int64(): bigint {
    return this.view.getBigInt64(this.take(8), true)
  }

  /** Returns a view of the message, not a copy. */
  bytes(): Uint8Array {
    const start = this.take(this.count())
    return this.buffer.subarray(start, this.offset)
  }

  key(): string {
    return KeyText.fromBytes(this.bytes())
  }

  /**
   * `read` must consume at least one byte. The number of items comes from the message, and if it is absurdly
   * large, only running out of bytes ends the loop early.
   */
  list<A>(read: (from: Reader) => A): ReadonlyArray<A> {
    const items: Array<A> = []
    for (let left = this.count(); left > 0; left--) items.push(read(this))
    return items
  }

  finish(): void {
    if (this.offset < this.buffer.byteLength) reject("the message has trailing data")
  }

  private count(): number {
    return this.view.getUint32(this.take(4), true)
  }

  /** Consumes `bytes` bytes, and returns the offset of the first. */
  private take(bytes: number): number {
    const start = this.offset
    this.offset += bytes
    return this.offset > this.buffer.byteLength ? reject("the message is truncated") : start
  }
}

/** A flag is read as a name from this list, so that any byte but 0 and 1 is refused. */
const flags = [false, true]
