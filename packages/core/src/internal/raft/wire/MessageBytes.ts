/** Reads and writes the fields of one message. Numbers are little-endian. */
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

/** The encoded size of {@link Writer.text}. */
export const textBytes = (value: string): number => 4 + toUtf8.encode(value).byteLength

/**
 * Fields are copied through this buffer, because a `DataView` for each message would cost more than the
 * copies.
 */
const scratch = new Uint8Array(8)
const scratchView = new DataView(scratch.buffer)

/** Writes starting at `start`. The buffer must have space for the message. */
export class Writer {
  /** The position of the next byte. */
  at: number
  private readonly bytes: Uint8Array

  constructor(bytes: Uint8Array, start: number) {
    this.bytes = bytes
    this.at = start
  }

  byte(value: number): void {
    this.bytes[this.at++] = value
  }

  uint32(value: number): void {
    scratchView.setUint32(0, value, true)
    this.store(4)
  }

  /** A natural number up to 2^53, as a float64. */
  natural(value: number): void {
    scratchView.setFloat64(0, value, true)
    this.store(8)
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

  raw(value: Uint8Array): void {
    this.bytes.set(value, this.at)
    this.at += value.byteLength
  }

  private store(count: number): void {
    const { at: start, bytes } = this
    for (let at = 0; at < count; at++) bytes[start + at] = scratch[at]!
    this.at = start + count
  }
}

/** Each method throws {@link MalformedMessage} if the message is too short or the field is invalid. */
export class Reader {
  private at: number
  private readonly end: number
  private readonly bytes: Uint8Array

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.bytes = bytes
    this.at = start
    this.end = Math.min(end, bytes.byteLength)
  }

  remaining(): number {
    return this.end - this.at
  }

  byte(): number {
    return this.bytes[this.advance(1)]!
  }

  uint32(): number {
    return this.load(4).getUint32(0, true)
  }

  natural(): number {
    const value = this.load(8).getFloat64(0, true)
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

  bytestring(): Uint8Array {
    return this.raw(this.uint32())
  }

  /** A view, not a copy. */
  raw(byteLength: number): Uint8Array {
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + this.advance(byteLength), byteLength)
  }

  private load(count: number): DataView {
    const start = this.advance(count)
    for (let at = 0; at < count; at++) scratch[at] = this.bytes[start + at]!
    return scratchView
  }

  private advance(count: number): number {
    if (this.remaining() < count)
      throw new MalformedMessage({ detail: "a message that is too short for its type" })
    this.at += count
    return this.at - count
  }
}
