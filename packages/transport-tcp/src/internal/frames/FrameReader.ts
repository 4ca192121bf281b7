/**
 * Splits incoming bytes into frames.
 *
 * Received blocks of entries are not copied: the log keeps views of the receive buffer. So a byte that was
 * passed on is never overwritten. This determines how buffers are used:
 *
 * - Small chunks are copied, one after the other, into a slab of 64 KiB. A buffer for each chunk would mean one
 *   for each frame, and allocating them was the largest cost in a measurement.
 * - The space of a frame of which no view is kept (a heartbeat, a reply) is reused. So a slab contains only
 *   kept bytes, and an entry in the log keeps at most one partially filled slab per connection in memory.
 * - A chunk of 4 KiB or more already has its own buffer of the right size and is used in place.
 * - A frame larger than a slab is assembled in a buffer of exactly its size. The rest of the chunk after its
 *   end is processed after the frame was read.
 */
import * as Schema from "effect/Schema"
import * as Checksum from "./Checksum.ts"
import { frameHeaderBytes } from "./FrameWriter.ts"

/** Bytes from another process are not a frame, or a frame is not a valid message. */
export class MalformedFrame extends Schema.TaggedError<MalformedFrame>()("MalformedFrame", {
  detail: Schema.String
}) {
  override get message() {
    return this.detail
  }
}

export const badChecksum = () =>
  new MalformedFrame({
    detail:
      "a frame with a bad checksum, which was discarded. " +
      "If this happens again, check the network cards, proxies and memory between the two nodes"
  })

/** Text from another process, shortened and without control characters, for a log. */
export const printable = (text: string): string => text.slice(0, 500).replace(/[^\x20-\x7e]/g, "?")

/** How a reader uses its buffers. */
export interface BufferPolicy {
  /** Size of a slab. A larger frame gets its own buffer. */
  readonly slabBytes: number
  /** Chunks of at least this size are used in place, unless they continue a frame. */
  readonly useInPlaceFromBytes: number
}

const defaultPolicy: BufferPolicy = { slabBytes: 64 * 1024, useInPlaceFromBytes: 4 * 1024 }
const noBytes = new Uint8Array(0)

/**
 * Pass chunks to {@link feed}. After each, call {@link next} until it returns `false`, and read the frame after
 * each `true`. The reading functions throw {@link MalformedFrame} if the frame is too short or has invalid
 * contents.
 */
export class FrameReader {
  /** Type of the current frame. */
  type = 0
  /** Set by a handshake that has agreed on checksums. Every later frame with a body must have them. */
  hasChecksums = false
  private slab: Uint8Array = new Uint8Array(0)
  /** Kept views use the slab up to here; it must not be overwritten. */
  private slabKeptBytes = 0
  /** The buffer being read: the slab, a chunk in place, or a large frame. */
  private bytes = this.slab
  /** The buffer of a large frame, until the frame is complete. */
  private large: Uint8Array | undefined
  /** What arrived after the large frame in the same chunk. */
  private later: Uint8Array | undefined
  private view: DataView = new DataView(this.slab.buffer)
  /** Start of the next frame; after {@link next}, end of the current one. */
  private frameEnd = 0
  /** Position of the next byte to read in the current frame. */
  private at = 0
  /** End of the received bytes. */
  private end = 0
  private maxBodyBytes: number
  private readonly policy: BufferPolicy

  constructor(maxBodyBytes: number, policy: BufferPolicy = defaultPolicy) {
    this.maxBodyBytes = maxBodyBytes
    this.policy = policy
  }

  /** From now on frames with a larger body are refused. */
  limit(maxBodyBytes: number): void {
    this.maxBodyBytes = maxBodyBytes
  }

  /** Adds a received chunk, which must not be overwritten later. */
  feed(chunk: Uint8Array): void {
    const pending = this.end - this.frameEnd
    if (this.large !== undefined) {
      this.completeLarge(this.large, chunk)
    } else if (pending === 0) {
      this.begin(chunk)
    } else if (this.bytes === this.slab && this.slab.byteLength - this.end >= chunk.byteLength) {
      this.append(chunk)
    } else {
      this.moveToBuffer(pending, chunk)
    }
  }

  /** Bytes of the incomplete frame at the end. */
  get unfinishedBytes(): number {
    return this.end - this.frameEnd
  }

  /** Moves to the next complete frame; `false` if there is none yet. */
  next(): boolean {
    if (this.later !== undefined && this.frameEnd === this.end) {
      const { later } = this
      this.later = undefined
      this.begin(later)
    }
    if (this.end - this.frameEnd < frameHeaderBytes) return false
    const bodyBytes = this.view.getUint32(this.frameEnd, true)
    const header = this.view.getUint32(this.frameEnd + 4, true)
    if (this.hasChecksums && header >>> 16 !== Checksum.ofLength(bodyBytes)) throw badChecksum()
    if (bodyBytes > this.maxBodyBytes) {
      throw new MalformedFrame({
        detail: `a frame of ${bodyBytes} bytes; at most ${this.maxBodyBytes} are accepted`
      })
    }
    if (this.end - this.frameEnd < frameHeaderBytes + bodyBytes) return false
    this.type = header & 0xffff
    if (!this.hasChecksums && header >>> 16 !== 0)
      throw new MalformedFrame({ detail: "a frame whose reserved bytes are not zero" })
    this.at = this.frameEnd + frameHeaderBytes
    this.frameEnd = this.at + bodyBytes
    if (this.hasChecksums && bodyBytes > 0 && this.uint32() !== Checksum.ofContent(this.type, this.rest()))
      throw badChecksum()
    return true
  }

  /**
   * Takes `count` bytes outside a frame, such as the preamble of a connection; `undefined` until they have
   * arrived.
   */
  takeRaw(count: number): Uint8Array | undefined {
    if (this.end - this.frameEnd < count) return undefined
    this.frameEnd += count
    return this.bytes.slice(this.frameEnd - count, this.frameEnd)
  }

  /** The received bytes that were not read yet. They must not be changed. */
  peek(): Uint8Array {
    return this.bytes.subarray(this.frameEnd, this.end)
  }

  /** Must be called if views of the current frame are kept. */
  keep(): void {
    if (this.bytes === this.slab) this.slabKeptBytes = this.frameEnd
  }

  /** Number of unread bytes of the current frame. */
  remaining(): number {
    return this.frameEnd - this.at
  }

  /** The unread bytes of the current frame. They must not be changed. */
  rest(): Uint8Array {
    return this.bytes.subarray(this.at, this.frameEnd)
  }

  /** Lets `decode` read the rest of the current frame in place. */
  decoded<A>(decode: (bytes: Uint8Array, start: number, end: number) => A): A {
    return decode(this.bytes, this.advance(this.remaining()), this.frameEnd)
  }

  byte(): number {
    return this.view.getUint8(this.advance(1))
  }

  uint32(): number {
    return this.view.getUint32(this.advance(4), true)
  }

  /** Bytes after their length, as {@link raw} returns them. */
  bytestring(): Uint8Array {
    return this.raw(this.uint32())
  }

  /** A view of the frame. It stays valid if {@link keep} is called before the next {@link feed}. */
  raw(byteLength: number): Uint8Array {
    const start = this.advance(byteLength)
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + start, byteLength)
  }

  /** Throws if the frame has unread bytes. */
  finish(): void {
    if (this.at !== this.frameEnd)
      throw new MalformedFrame({ detail: `${this.remaining()} unexpected bytes at the end of a frame` })
  }

  private advance(bytes: number): number {
    const start = this.at
    if (this.frameEnd - start < bytes)
      throw new MalformedFrame({ detail: "a frame that is too short for its type" })
    this.at = start + bytes
    return start
  }

  /** Adds a chunk when no unread bytes are before it. */
  private begin(chunk: Uint8Array): void {
    if (chunk.byteLength >= this.policy.useInPlaceFromBytes) return this.readFrom(chunk, 0, chunk.byteLength)
    this.moveToSlab(noBytes, chunk.byteLength)
    this.append(chunk)
  }

  /** Moves the incomplete frame to a buffer with enough space, and adds the chunk. */
  private moveToBuffer(pending: number, chunk: Uint8Array): void {
    const frameBytes = this.frameBytes(pending)
    if (!this.isLarge(frameBytes)) {
      this.moveToSlab(this.unread(), pending + chunk.byteLength)
      return this.append(chunk)
    }
    this.completeLarge(this.moveToLarge(frameBytes), chunk)
  }

  /** Moves the incomplete frame to a buffer of its exact size. */
  private moveToLarge(frameBytes: number): Uint8Array {
    const large = new Uint8Array(frameBytes)
    const pending = this.end - this.frameEnd
    large.set(this.unread())
    this.readFrom(large, 0, pending)
    return large
  }

  /** Moves the incomplete frame to a slab with enough space. */
  private moveToSlab(rest: Uint8Array, neededBytes: number): void {
    if (this.slab.byteLength - this.slabKeptBytes < neededBytes) {
      this.slab = new Uint8Array(Math.max(this.policy.slabBytes, neededBytes))
      this.slabKeptBytes = 0
    }
    const start = this.slabKeptBytes
    this.slab.set(rest, start)
    this.readFrom(this.slab, start, start + rest.byteLength)
  }

  /**
   * The bytes after the current frame. If there are none the buffer is not accessed, because it may be in use
   * elsewhere by now.
   */
  private unread(): Uint8Array {
    return this.end === this.frameEnd ? noBytes : this.bytes.subarray(this.frameEnd, this.end)
  }

  private append(chunk: Uint8Array): void {
    this.slab.set(chunk, this.end)
    this.end += chunk.byteLength
  }

  private completeLarge(large: Uint8Array, chunk: Uint8Array): void {
    const missing = large.byteLength - this.end
    large.set(chunk.byteLength > missing ? chunk.subarray(0, missing) : chunk, this.end)
    this.end += Math.min(missing, chunk.byteLength)
    this.large = chunk.byteLength < missing ? large : undefined
    if (chunk.byteLength > missing) this.later = chunk.subarray(missing)
  }

  /**
   * Size of the incomplete frame, of which `pending` bytes have arrived; the header's size until the header
   * is complete.
   */
  private frameBytes(pending: number): number {
    const isKnown = pending >= frameHeaderBytes
    return frameHeaderBytes + (isKnown ? this.view.getUint32(this.frameEnd, true) : 0)
  }

  /** Whether a frame of this size gets its own buffer. A frame above the limit is refused later. */
  private isLarge(frameBytes: number): boolean {
    return frameBytes > this.policy.slabBytes && frameBytes - frameHeaderBytes <= this.maxBodyBytes
  }

  private readFrom(bytes: Uint8Array, start: number, end: number): void {
    if (bytes !== this.bytes) this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    this.bytes = bytes
    this.frameEnd = start
    this.end = end
  }
}
