/**
 * Builds outgoing frames in a buffer, so that several can be sent with one write to the socket. The protocols
 * of peers and of clients both use these frames, and `FrameReader` reads them at the other end.
 *
 * A frame is a header and a body:
 *
 * | offset | bytes | what                                                           |
 * | ------ | ----- | -------------------------------------------------------------- |
 * | 0      | 4     | length of the body in bytes, little-endian, as are all numbers |
 * | 4      | 1     | type                                                           |
 * | 5      | 1     | zero                                                           |
 * | 6      | 2     | reserved; zero unless the frame is checked (`Checksum.ts`)     |
 * | 8      | …     | body                                                           |
 *
 * The code treats the type and the zero after it as one 16-bit number.
 */

/** Size of the header of a frame. */
export const frameHeaderBytes = 8

/**
 * A new buffer gets this much spare room, on top of twice the bytes that are needed. It is small because each
 * connection keeps its buffer while it is idle, and there may be thousands.
 */
const spareBytes = 1024

/** Encodes a single frame, with its header, in a buffer of its own. */
export const frame = (type: number, body: Uint8Array = new Uint8Array(0)): Uint8Array => {
  const writer = new FrameWriter(0)
  writer.begin(type, body.byteLength)
  writer.raw(body)
  return writer.take()
}

/**
 * For each frame, call {@link begin}, and then write exactly the number of bytes that you have announced.
 * `begin` makes room for the whole frame, so the methods that write numbers don't check for space.
 *
 * {@link take} returns the frames as a view of the buffer. Later frames are written after that view or into a
 * new buffer, so it stays valid until {@link reuse} is called.
 */
export class FrameWriter {
  private buffer = Buffer.alloc(0)
  private view = new DataView(this.buffer.buffer)
  /** Start of the bytes that were not taken yet. */
  private start = 0
  /** Where the next byte is written. */
  private cursor = 0
  private readonly maxKeptBytes: number

  /**
   * {@link take} lets go of a buffer that is larger than `maxKeptBytes`, so that one large frame does not
   * occupy memory for the life of the connection. With 0, buffers have no spare room and are never used
   * again.
   */
  constructor(maxKeptBytes = 64 * 1024) {
    this.maxKeptBytes = maxKeptBytes
  }

  /** Writes the header of a frame, and makes room for its body. */
  begin(type: number, bodyBytes: number, reserved = 0): void {
    this.reserve(frameHeaderBytes + bodyBytes)
    this.uint32(bodyBytes)
    this.uint16(type)
    this.uint16(reserved)
  }

  byte(value: number): void {
    this.view.setUint8(this.cursor, value)
    this.cursor += 1
  }

  uint16(value: number): void {
    this.view.setUint16(this.cursor, value, true)
    this.cursor += 2
  }

  uint32(value: number): void {
    this.view.setUint32(this.cursor, value, true)
    this.cursor += 4
  }

  /** Lets `encode` write the next `bytes` bytes of the current frame in place. */
  encoded<A>(
    value: A,
    bytes: number,
    encode: (value: A, target: Uint8Array, offset: number) => unknown
  ): void {
    encode(value, this.buffer, this.cursor)
    this.cursor += bytes
  }

  /** Writes the length of `value`, and then its bytes. */
  bytestring(value: Uint8Array): void {
    this.uint32(value.byteLength)
    this.raw(value)
  }

  /**
   * Writes bytes without a length. It makes room for them, so it can also append a frame that is already
   * encoded.
   */
  raw(value: Uint8Array): void {
    this.reserve(value.byteLength)
    this.buffer.set(value, this.cursor)
    this.cursor += value.byteLength
  }

  /** A view of the last written bytes, to fill in a checksum. */
  last(bytes: number): Buffer {
    return this.buffer.subarray(this.cursor - bytes, this.cursor)
  }

  /** Returns the frames that were written since the last call. */
  take(): Buffer {
    const taken = this.buffer.subarray(this.start, this.cursor)
    this.start = this.cursor
    if (this.buffer.byteLength > this.maxKeptBytes) this.allocate(0)
    return taken
  }

  /**
   * Starts again at the beginning of the buffer. Call it only if nobody needs the bytes that {@link take} has
   * returned, and nothing has been written since.
   */
  reuse(): void {
    this.start = 0
    this.cursor = 0
  }

  /**
   * Makes room for `bytes` more bytes. If that needs a new buffer, the bytes that were not taken yet move to
   * it.
   */
  private reserve(bytes: number): void {
    if (this.buffer.byteLength - this.cursor >= bytes) return
    const untaken = this.buffer.subarray(this.start, this.cursor)
    const neededBytes = untaken.byteLength + bytes
    // Allocate more than is needed, so that the buffer rarely grows again, but not so much that `take` drops
    // it.
    const roomyBytes = Math.min(this.maxKeptBytes, spareBytes + 2 * neededBytes)
    this.allocate(Math.max(neededBytes, roomyBytes))
    untaken.copy(this.buffer)
    this.cursor = untaken.byteLength
  }

  /** Replaces the buffer with an empty one of this size. */
  private allocate(bytes: number): void {
    this.buffer = Buffer.allocUnsafeSlow(bytes)
    this.view = new DataView(this.buffer.buffer, this.buffer.byteOffset, bytes)
    this.reuse()
  }
}
