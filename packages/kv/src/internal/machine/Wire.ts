/** Writes and reads the fields of hand-written codecs, little-endian and without names. */
import type { BinaryCodec } from "@effect-raft/core/BinaryCodec"
import { ByteSlab } from "@effect-raft/core/unstable"
import { reject } from "../store/Invalid.ts"
import * as KeyText from "../store/KeyText.ts"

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

// Encoding is synchronous and never nested, so all writers begin in one buffer.
const scratch = new Uint8Array(64 * 1024)
const scratchView = new DataView(scratch.buffer)
const slab = new ByteSlab()

const lastAscii = 0x7f

export class Writer {
  private buffer = scratch
  private view = scratchView
  private length = 0

  byte(byte: number): void {
    const at = this.reserve(1)
    this.buffer[at] = byte
  }

  /** One of `names`, as its position. */
  name<Name>(names: ReadonlyArray<Name>, name: Name): void {
    const position = names.indexOf(name)
    this.byte(position < 0 ? reject(`invalid ${String(name)}: expected ${names.join(", ")}`) : position)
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

  /** A key or a bound, as `bytes`. Most are ASCII, for which a loop is faster than the encoder. */
  key(key: string): void {
    const start = this.length
    this.count(key.length)
    const at = this.reserve(key.length)
    let all = 0
    for (let i = 0; i < key.length; i++) all |= this.buffer[at + i] = key.charCodeAt(i)
    if (all <= lastAscii) return
    this.length = start
    this.bytes(KeyText.toBytes(key))
  }

  list<A>(items: ReadonlyArray<A>, write: (out: Writer, item: A) => void): void {
    this.count(items.length)
    for (const item of items) write(this, item)
  }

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

  /** Returns the offset of `bytes` more bytes. It may replace `buffer` and `view`. */
  private reserve(bytes: number): number {
    const at = this.length
    this.length += bytes
    if (this.length > this.buffer.byteLength) {
      const larger = new Uint8Array(Math.max(2 * at, this.length + 4096))
      larger.set(this.buffer.subarray(0, at))
      this.buffer = larger
      this.view = new DataView(larger.buffer)
    }
    return at
  }
}

/** Throws a `SchemaError` for invalid bytes. */
export class Reader {
  private readonly buffer: Uint8Array
  private readonly view: DataView
  private at = 0

  constructor(bytes: Uint8Array) {
    this.buffer = bytes
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }

  name<Name>(names: ReadonlyArray<Name>): Name {
    const position = this.buffer[this.take(1)]!
    return (
      names[position] ?? reject(`invalid code ${position}: expected the code for one of ${names.join(", ")}`)
    )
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

  /** A view. */
  bytes(): Uint8Array {
    const start = this.take(this.count())
    return this.buffer.subarray(start, this.at)
  }

  key(): string {
    return KeyText.fromBytes(this.bytes())
  }

  /** Each item must take at least one byte. */
  list<A>(read: (from: Reader) => A): ReadonlyArray<A> {
    const items: Array<A> = []
    for (let left = this.count(); left > 0; left--) items.push(read(this))
    return items
  }

  finish(): void {
    if (this.at < this.buffer.byteLength) reject("the message has trailing data")
  }

  private count(): number {
    return this.view.getUint32(this.take(4), true)
  }

  private take(bytes: number): number {
    this.at += bytes
    return this.at > this.buffer.byteLength ? reject("the message is truncated") : this.at - bytes
  }
}

const flags = [false, true]
