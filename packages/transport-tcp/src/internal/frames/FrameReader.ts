/**
 * Splits the bytes that arrive on a connection into frames, whose layout `FrameWriter.ts` describes. The
 * socket delivers _chunks_, which may hold several frames, or only a part of one. Each connection has one
 * reader, and ends when that reader throws `MalformedFrame`.
 *
 * Payloads are not copied out of their frames. For example, a follower's log holds views of the buffers in
 * which its entries arrived. Whoever holds on to such a view calls `keep`, and the reader then never
 * overwrites that frame.
 *
 * The reader reads from one of three kinds of buffer, depending on its `BufferPolicy`:
 *
 * - The _slab_, into which it copies small chunks, one after the other. A buffer for each chunk would mean
 *   one for each frame, and allocating them would be the largest cost. The space after the last kept frame is
 *   used again, so heartbeats and replies don't fill the slab, and the log's views keep little unused memory
 *   alive. A slab that is full is replaced by a new one.
 * - A large chunk, which already has a buffer of the right size, and is read in place.
 * - A buffer of exactly one frame's size, in which it assembles a frame that is larger than a slab.
 */
import * as Schema from "effect/Schema"
import * as Checksum from "./Checksum.ts"
import { frameHeaderBytes } from "./FrameWriter.ts"

/**
 * The bytes from the other end are not a frame, or a frame is not a valid message. `detail` completes the
 * sentence "it sent …".
 */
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

/**
 * Makes text from another process safe to log: shortens it, and replaces all but printable ASCII characters.
 */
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
 * Pass each chunk to {@link feed}, and then call {@link next} until it returns `false`, before you feed
 * another. After each `true`, read the body of the _current frame_ with methods such as {@link byte} and
 * {@link raw}. They throw {@link MalformedFrame} if the frame is too short.
 *
 * Three offsets divide the buffer that is being read:
 *
 * ```text
 * | already read | rest of the current frame | later frames, the last perhaps incomplete | free |
 *                ^ cursor                    ^ frameEnd                                  ^ receivedEnd
 * ```
 */
export class FrameReader {
  /** Type of the current frame. */
  type = 0
  /** Set by a handshake that has agreed on checksums. Every later frame with a body must have them. */
  hasChecksums = false
  /** It is empty until it is first needed. */
  private slab: Uint8Array = new Uint8Array(0)
  /** The slab must not be overwritten before this offset, which is the end of its last kept frame. */
  private slabKeptBytes = 0
  /** The buffer that is being read: the slab, a chunk in place, or the buffer of a large frame. */
  private source = this.slab
  /** The same as `source` while a large frame is being assembled in it, and otherwise `undefined`. */
  private largeFrame: Uint8Array | undefined
  /** The rest of the chunk that has completed a large frame. {@link next} turns to it after that frame. */
  private afterLargeFrame: Uint8Array | undefined
  /** For reading numbers from `source`. */
  private view: DataView = new DataView(this.slab.buffer)
  /** The end of the current frame in `source`, which is also the start of the next one. */
  private frameEnd = 0
  /** The offset of the next byte to read in the current frame. */
  private cursor = 0
  /** The end of the received bytes in `source`. */
  private receivedEnd = 0
  private maxBodyBytes: number
  private readonly policy: BufferPolicy

  constructor(maxBodyBytes: number, policy: BufferPolicy = defaultPolicy) {
    this.maxBodyBytes = maxBodyBytes
    this.policy = policy
  }

  /** Changes the limit for the size of a body. {@link next} throws if a frame exceeds it. */
  limit(maxBodyBytes: number): void {
    this.maxBodyBytes = maxBodyBytes
  }

  /** Adds a received chunk. The caller must never overwrite it, because it may be read and kept in place. */
  feed(chunk: Uint8Array): void {
    const pendingBytes = this.receivedEnd - this.frameEnd
    if (this.largeFrame !== undefined) {
      this.appendToLarge(this.largeFrame, chunk)
    } else if (pendingBytes === 0) {
      this.startFrom(chunk)
    } else if (this.source === this.slab && this.slab.byteLength - this.receivedEnd >= chunk.byteLength) {
      this.appendToSlab(chunk)
    } else {
      this.moveToBuffer(pendingBytes, chunk)
    }
  }

  /** How many bytes of an incomplete frame have arrived, once {@link next} has returned `false`. */
  get unfinishedBytes(): number {
    return this.receivedEnd - this.frameEnd
  }

  /**
   * Moves to the next frame, or returns `false` if that has not arrived completely. Throws `MalformedFrame`
   * if the frame is too large or damaged.
   */
  next(): boolean {
    if (this.afterLargeFrame !== undefined && this.frameEnd === this.receivedEnd) {
      const chunk = this.afterLargeFrame
      this.afterLargeFrame = undefined
      this.startFrom(chunk)
    }

    const availableBytes = this.receivedEnd - this.frameEnd
    if (availableBytes < frameHeaderBytes) return false
    const bodyBytes = this.view.getUint32(this.frameEnd, true)
    const typeAndReserved = this.view.getUint32(this.frameEnd + 4, true)
    const reserved = typeAndReserved >>> 16
    // Check the length at once, so that we never wait for a body whose length is damaged or above the limit.
    if (this.hasChecksums && reserved !== Checksum.ofLength(bodyBytes)) throw badChecksum()
    if (bodyBytes > this.maxBodyBytes) {
      throw new MalformedFrame({
        detail: `a frame of ${bodyBytes} bytes; at most ${this.maxBodyBytes} are accepted`
      })
    }
    if (availableBytes < frameHeaderBytes + bodyBytes) return false

    this.type = typeAndReserved & 0xffff
    if (!this.hasChecksums && reserved !== 0)
      throw new MalformedFrame({ detail: "a frame whose reserved bytes are not zero" })
    this.cursor = this.frameEnd + frameHeaderBytes
    this.frameEnd = this.cursor + bodyBytes
    if (this.hasChecksums && bodyBytes > 0) {
      // This moves the cursor past the checksum, so the caller reads a checked frame like any other.
      const expectedChecksum = this.uint32()
      if (Checksum.ofContent(this.type, this.rest()) !== expectedChecksum) throw badChecksum()
    }
    return true
  }

  /**
   * Takes `count` bytes outside a frame, such as the preamble of a connection; `undefined` until they have
   * arrived.
   */
  takeRaw(count: number): Uint8Array | undefined {
    if (this.receivedEnd - this.frameEnd < count) return undefined
    this.frameEnd += count
    return this.source.slice(this.frameEnd - count, this.frameEnd)
  }

  /** The received bytes after the current frame, without consuming them. They must not be changed. */
  peek(): Uint8Array {
    return this.source.subarray(this.frameEnd, this.receivedEnd)
  }

  /**
   * Protects the current frame from being overwritten. Call it if you hold on to a view of the frame. Only
   * the slab is ever used again, so there is nothing to do for the other buffers.
   */
  keep(): void {
    if (this.source === this.slab) this.slabKeptBytes = this.frameEnd
  }

  /** Number of unread bytes of the current frame. */
  remaining(): number {
    return this.frameEnd - this.cursor
  }

  /** The unread bytes of the current frame, without consuming them. They must not be changed. */
  rest(): Uint8Array {
    return this.source.subarray(this.cursor, this.frameEnd)
  }

  /** Lets `decode` read the rest of the current frame in place. */
  decoded<A>(decode: (bytes: Uint8Array, start: number, end: number) => A): A {
    const start = this.advance(this.remaining())
    return decode(this.source, start, this.frameEnd)
  }

  byte(): number {
    return this.view.getUint8(this.advance(1))
  }

  uint32(): number {
    return this.view.getUint32(this.advance(4), true)
  }

  /** Reads a length, and then that many bytes. The result is a view, as that of {@link raw} is. */
  bytestring(): Uint8Array {
    return this.raw(this.uint32())
  }

  /**
   * Reads bytes as a view of the frame. To hold on to it, call {@link keep} before you move to the next frame.
   */
  raw(byteLength: number): Uint8Array {
    const start = this.advance(byteLength)
    return new Uint8Array(this.source.buffer, this.source.byteOffset + start, byteLength)
  }

  /** Throws if the frame has unread bytes. */
  finish(): void {
    if (this.cursor !== this.frameEnd)
      throw new MalformedFrame({ detail: `${this.remaining()} unexpected bytes at the end of a frame` })
  }

  /** Consumes this many bytes of the current frame, and returns the offset at which they start. */
  private advance(bytes: number): number {
    const start = this.cursor
    if (this.frameEnd - start < bytes)
      throw new MalformedFrame({ detail: "a frame that is too short for its type" })
    this.cursor = start + bytes
    return start
  }

  /** Adds a chunk when all earlier bytes have been consumed, so that there is nothing to join it to. */
  private startFrom(chunk: Uint8Array): void {
    if (chunk.byteLength >= this.policy.useInPlaceFromBytes) return this.readFrom(chunk, 0, chunk.byteLength)
    this.moveToSlab(noBytes, chunk.byteLength)
    this.appendToSlab(chunk)
  }

  /**
   * Adds a chunk that continues an incomplete frame, when the buffer of that frame has no room for it. The
   * frame first moves to the slab or, if it is large, to a buffer of its own.
   */
  private moveToBuffer(pendingBytes: number, chunk: Uint8Array): void {
    const frameBytes = this.unfinishedFrameSize(pendingBytes)
    if (this.isLarge(frameBytes)) {
      const large = this.moveToLarge(frameBytes)
      this.appendToLarge(large, chunk)
    } else {
      this.moveToSlab(this.unread(), pendingBytes + chunk.byteLength)
      this.appendToSlab(chunk)
    }
  }

  /** Moves the incomplete frame to a buffer of its exact size. */
  private moveToLarge(frameBytes: number): Uint8Array {
    const large = new Uint8Array(frameBytes)
    const pendingBytes = this.receivedEnd - this.frameEnd
    large.set(this.unread())
    this.readFrom(large, 0, pendingBytes)
    return large
  }

  /**
   * Continues in the slab, right after its last kept frame, and copies the start of an incomplete frame
   * there. If fewer than `neededBytes` are free, it allocates a new slab, and leaves the old one to the views
   * that use it.
   */
  private moveToSlab(unfinished: Uint8Array, neededBytes: number): void {
    if (this.slab.byteLength - this.slabKeptBytes < neededBytes) {
      this.slab = new Uint8Array(Math.max(this.policy.slabBytes, neededBytes))
      this.slabKeptBytes = 0
    }
    const start = this.slabKeptBytes
    this.slab.set(unfinished, start)
    this.readFrom(this.slab, start, start + unfinished.byteLength)
  }

  /**
   * The bytes after the current frame. If there are none, the buffer is not touched, because whoever has kept
   * it may have detached it with `ArrayBuffer.transfer`.
   */
  private unread(): Uint8Array {
    return this.receivedEnd === this.frameEnd
      ? noBytes
      : this.source.subarray(this.frameEnd, this.receivedEnd)
  }

  private appendToSlab(chunk: Uint8Array): void {
    this.slab.set(chunk, this.receivedEnd)
    this.receivedEnd += chunk.byteLength
  }

  /** Copies as much of the chunk as belongs to the large frame, and sets the rest aside for {@link next}. */
  private appendToLarge(large: Uint8Array, chunk: Uint8Array): void {
    const missingBytes = large.byteLength - this.receivedEnd
    const hasSurplus = chunk.byteLength > missingBytes
    const part = hasSurplus ? chunk.subarray(0, missingBytes) : chunk
    large.set(part, this.receivedEnd)
    this.receivedEnd += part.byteLength
    const isComplete = this.receivedEnd === large.byteLength
    this.largeFrame = isComplete ? undefined : large
    if (hasSurplus) this.afterLargeFrame = chunk.subarray(missingBytes)
  }

  /**
   * The full size of the incomplete frame, of which `pendingBytes` bytes have arrived. Until its header is
   * complete, that size is unknown, and the result is the size of a header.
   */
  private unfinishedFrameSize(pendingBytes: number): number {
    if (pendingBytes < frameHeaderBytes) return frameHeaderBytes
    return frameHeaderBytes + this.view.getUint32(this.frameEnd, true)
  }

  /**
   * Whether a frame of this size gets its own buffer. A frame above the limit does not, or a mere header
   * could make us allocate gigabytes. {@link next} refuses such a frame.
   */
  private isLarge(frameBytes: number): boolean {
    return frameBytes > this.policy.slabBytes && frameBytes - frameHeaderBytes <= this.maxBodyBytes
  }

  /** Makes `bytes` the buffer that is being read. Its unread bytes lie between `start` and `end`. */
  private readFrom(bytes: Uint8Array, start: number, end: number): void {
    if (bytes !== this.source) this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    this.source = bytes
    this.frameEnd = start
    this.receivedEnd = end
  }
}
