/**
 * Allocates small byte arrays as parts of a larger buffer. A separate buffer costs more than everything else
 * that is done with a small message (500 of 900 ns for a put of 256 bytes), and causes most of the garbage
 * collector's work.
 *
 * An allocated part is never reused, but it keeps the whole buffer in memory. Use large buffers for
 * short-lived data, such as commands and replies, and small ones for data that may be kept.
 */

/** Larger arrays than an eighth of the buffer get their own one, because they would waste too much space. */
const chunksOfSlab = 8

/** Enough for all headers of a usual command: its method, idempotency key, caller and session. */
const headroomBytes = 256

/** The arrays in front of which their buffer is still unused. */
const withHeadroom = new WeakSet<Uint8Array>()

/**
 * Allocates small byte arrays as slices of a larger buffer (64 KiB by default), which in a hot codec is
 * several times faster than `new Uint8Array`. Each slice keeps its whole buffer in memory.
 */
export class ByteSlab {
  private readonly slabBytes: number
  private slab = new Uint8Array(0)
  private taken = 0

  constructor(slabBytes: number = 64 * 1024) {
    this.slabBytes = slabBytes
  }

  /** An array of `bytes` bytes with arbitrary contents. */
  take(bytes: number): Uint8Array {
    if (bytes * chunksOfSlab > this.slabBytes) return new Uint8Array(bytes)
    if (this.slab.byteLength - this.taken < bytes) {
      this.slab = new Uint8Array(this.slabBytes)
      this.taken = 0
    }
    const start = this.taken
    this.taken += bytes
    return new Uint8Array(this.slab.buffer, start, bytes)
  }

  /**
   * Like {@link take}, but leaves space in front of a large array, so that {@link prepend} need not copy it.
   * Once it is filled, the array must never change.
   */
  takeWithHeadroom(bytes: number): Uint8Array {
    if (bytes * chunksOfSlab <= this.slabBytes) return this.take(bytes)
    const array = new Uint8Array(headroomBytes + bytes).subarray(headroomBytes)
    withHeadroom.add(array)
    return array
  }

  /**
   * An array of `headerBytes` bytes for the caller to fill, followed by `body`, which stays valid. Only the
   * first call for a body can use its headroom. A retry gets a copy, because the first header may still be in
   * use.
   */
  prepend(headerBytes: number, body: Uint8Array): Uint8Array {
    const bytes = headerBytes + body.byteLength
    if (body.byteOffset >= headerBytes && withHeadroom.delete(body)) {
      const extended = new Uint8Array(body.buffer, body.byteOffset - headerBytes, bytes)
      withHeadroom.add(extended)
      return extended
    }
    const copy = this.takeWithHeadroom(bytes)
    copy.set(body, headerBytes)
    return copy
  }
}
