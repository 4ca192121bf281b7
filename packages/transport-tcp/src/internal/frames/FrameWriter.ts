/**
 * Builds outgoing frames in a buffer, for one write.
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
 */

/** Size of the header of a frame. */
export const frameHeaderBytes = 8

/** Idle connections must stay small: there may be thousands. */
const minBufferBytes = 1024

/** A whole frame. */
export const frame = (type: number, body: Uint8Array = new Uint8Array(0)): Uint8Array => {
  const writer = new FrameWriter(0)
  writer.begin(type, body.byteLength)
  writer.raw(body)
  return writer.take()
}

/**
 * Call {@link begin}, and write exactly the announced number of bytes. Taken bytes stay valid until
 * {@link reuse}.
 */
export class FrameWriter {
  private buffer = Buffer.alloc(0)
  private view = new DataView(this.buffer.buffer)
  /** Start of the bytes that were not taken yet. */
  private start = 0
  /** Position of the next byte. */
  private at = 0
  private readonly maxKeptBytes: number

  /** A buffer above `maxKeptBytes` is used only once. */
  constructor(maxKeptBytes = 64 * 1024) {
    this.maxKeptBytes = maxKeptBytes
  }

  begin(type: number, bodyBytes: number, reserved = 0): void {
    this.reserve(frameHeaderBytes + bodyBytes)
    this.uint32(bodyBytes)
    this.uint16(type)
    this.uint16(reserved)
  }

  byte(value: number): void {
    this.view.setUint8(this.at, value)
    this.at += 1
  }

  uint16(value: number): void {
    this.view.setUint16(this.at, value, true)
    this.at += 2
  }

  uint32(value: number): void {
    this.view.setUint32(this.at, value, true)
    this.at += 4
  }

  /** Lets `encode` write the next `bytes` bytes of the current frame in place. */
  encoded<A>(
    value: A,
    bytes: number,
    encode: (value: A, target: Uint8Array, offset: number) => unknown
  ): void {
    encode(value, this.buffer, this.at)
    this.at += bytes
  }

  /** Bytes, preceded by their length. */
  bytestring(value: Uint8Array): void {
    this.uint32(value.byteLength)
    this.raw(value)
  }

  /** Bytes without a length; also outside a frame. */
  raw(value: Uint8Array): void {
    this.reserve(value.byteLength)
    this.buffer.set(value, this.at)
    this.at += value.byteLength
  }

  /** A view of the last written bytes, to fill in a checksum. */
  last(bytes: number): Buffer {
    return this.buffer.subarray(this.at - bytes, this.at)
  }

  /** Returns all frames written so far, and removes them. */
  take(): Buffer {
    const taken = this.buffer.subarray(this.start, this.at)
    this.start = this.at
    if (this.buffer.byteLength > this.maxKeptBytes) this.allocate(0)
    return taken
  }

  /** Reuses the buffer. Allowed if no taken bytes are needed any more and nothing was written since. */
  reuse(): void {
    this.start = 0
    this.at = 0
  }

  private reserve(bytes: number): void {
    if (this.buffer.byteLength - this.at >= bytes) return
    const written = this.buffer.subarray(this.start, this.at)
    const needed = written.byteLength + bytes
    // Twice the size, so that it rarely grows again.
    this.allocate(Math.max(needed, Math.min(this.maxKeptBytes, minBufferBytes + 2 * needed)))
    this.at = written.copy(this.buffer)
  }

  private allocate(bytes: number): void {
    this.buffer = Buffer.allocUnsafeSlow(bytes)
    this.view = new DataView(this.buffer.buffer, this.buffer.byteOffset, bytes)
    this.reuse()
  }
}
