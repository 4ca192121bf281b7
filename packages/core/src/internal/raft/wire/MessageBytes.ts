/**
 * Reads and writes the fields of a binary message, one after another. The codecs for Raft's messages use it,
 * and so do a few other hand-written formats. Numbers are little-endian.
 */
import * as Schema from "effect/Schema"
import type { LogIndex } from "../model/LogIndex.ts"
import type { Term } from "../model/Term.ts"

/**
 * The bytes are not a valid message. `detail` is printable, so it can be logged.
 *
 * @since 0.1.0
 * @category errors
 */
export class MalformedMessage extends Schema.TaggedError<MalformedMessage>()("MalformedMessage", {
  detail: Schema.String
}) {
  override get message() {
    return this.detail
  }
}

const toUtf8 = new TextEncoder()
const fromUtf8 = new TextDecoder("utf-8", { fatal: true })

/** The encoded size of {@link Writer.natural}, and so of every index, term and request id. */
export const naturalBytes = 8

/** The encoded size of {@link Writer.uint32}, and so of the length before a text or a bytestring. */
export const uint32Bytes = 4

/** The encoded size of {@link Writer.text}. */
export const textBytes = (value: string): number => uint32Bytes + toUtf8.encode(value).byteLength

/**
 * Numbers are converted to and from bytes in this shared buffer. Creating a `DataView` for each message would
 * cost more than copying their bytes.
 */
const scratch = new Uint8Array(8)
const scratchView = new DataView(scratch.buffer)

/**
 * Writes fields into a buffer, beginning at `start`. The buffer must have space for them: a number beyond its
 * end is silently lost.
 */
export class Writer {
  /** Where the next byte will be written. */
  offset: number
  private readonly bytes: Uint8Array

  constructor(bytes: Uint8Array, start: number) {
    this.bytes = bytes
    this.offset = start
  }

  byte(value: number): void {
    this.bytes[this.offset] = value
    this.offset += 1
  }

  uint32(value: number): void {
    scratchView.setUint32(0, value, true)
    this.copyFromScratch(uint32Bytes)
  }

  /** A natural number below 2^53, as a float64. */
  natural(value: number): void {
    scratchView.setFloat64(0, value, true)
    this.copyFromScratch(naturalBytes)
  }

  /** UTF-8, preceded by its length. */
  text(value: string): void {
    this.bytestring(toUtf8.encode(value))
  }

  /** Bytes, preceded by their length. */
  bytestring(value: Uint8Array): void {
    this.uint32(value.byteLength)
    this.raw(value)
  }

  /** Bytes, without their length. */
  raw(value: Uint8Array): void {
    this.bytes.set(value, this.offset)
    this.offset += value.byteLength
  }

  private copyFromScratch(count: number): void {
    const { bytes, offset } = this
    for (let i = 0; i < count; i++) bytes[offset + i] = scratch[i]!
    this.offset = offset + count
  }
}

/**
 * Reads the fields between `start` and `end`, in the order in which a {@link Writer} wrote them. Each method
 * that reads a field throws {@link MalformedMessage} if the message is too short or the field is invalid.
 */
export class Reader {
  /** Where the next byte will be read. */
  private offset: number
  private readonly end: number
  private readonly bytes: Uint8Array

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.bytes = bytes
    this.offset = start
    this.end = Math.min(end, bytes.byteLength)
  }

  remaining(): number {
    return this.end - this.offset
  }

  byte(): number {
    const offset = this.advance(1)
    return this.bytes[offset]!
  }

  uint32(): number {
    return this.copyToScratch(uint32Bytes).getUint32(0, true)
  }

  natural(): number {
    const value = this.copyToScratch(naturalBytes).getFloat64(0, true)
    if (!Number.isSafeInteger(value) || value < 0)
      throw new MalformedMessage({ detail: `${value} is not a natural number` })
    return value
  }

  logIndex(): LogIndex {
    return this.natural() as LogIndex
  }

  term(): Term {
    return this.natural() as Term
  }

  flag(): boolean {
    const value = this.byte()
    if (value > 1) throw new MalformedMessage({ detail: `${value} is neither 0 nor 1` })
    return value === 1
  }

  text(): string {
    const bytes = this.bytestring()
    try {
      return fromUtf8.decode(bytes)
    } catch {
      throw new MalformedMessage({ detail: "a string that is not UTF-8" })
    }
  }

  /** Bytes that are preceded by their length. Like `raw`, it returns a view. */
  bytestring(): Uint8Array {
    return this.raw(this.uint32())
  }

  /** The next `byteLength` bytes, as a view of the message's buffer and not as a copy. */
  raw(byteLength: number): Uint8Array {
    const start = this.advance(byteLength)
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + start, byteLength)
  }

  private copyToScratch(count: number): DataView {
    const start = this.advance(count)
    for (let i = 0; i < count; i++) scratch[i] = this.bytes[start + i]!
    return scratchView
  }

  /** Consumes `count` bytes, and returns the offset of the first. */
  private advance(count: number): number {
    if (this.remaining() < count)
      throw new MalformedMessage({ detail: "a message that is too short for its type" })
    const start = this.offset
    this.offset += count
    return start
  }
}
