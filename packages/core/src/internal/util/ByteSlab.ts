/**
 * Allocates small byte arrays as parts of a larger buffer, the _slab_. The codecs use it, because allocating
 * a separate buffer costs more than everything else that is done with a small message, and causes most of the
 * garbage collector's work.
 *
 * A part is never reused, but as long as it is reachable, it keeps its whole slab in memory. So use large
 * slabs for short-lived data, such as commands and replies, and small ones for data that may be kept.
 *
 * A large array gets a buffer of its own, which can have _headroom_: unused space in front of the array. Each
 * layer that wraps a command can then add its header there, instead of copying the whole command.
 */

/**
 * An array counts as large, and gets its own buffer, unless this many of its size fit into a slab. That
 * limits the space that is wasted at the end of a slab when the next array does not fit.
 */
const minArraysPerSlab = 8

/** Enough for all headers of a usual command: its method, idempotency key, caller and session. */
const headroomBytes = 256

/**
 * The arrays whose headroom is still free. For these, all bytes of the buffer before `byteOffset` are unused.
 */
const arraysWithHeadroom = new WeakSet<Uint8Array>()

/**
 * Allocates small byte arrays as slices of a larger buffer (64 KiB by default), which in a hot codec is
 * several times faster than `new Uint8Array`. Each slice keeps its whole buffer in memory.
 */
export class ByteSlab {
  private readonly slabBytes: number
  /** The slab from which arrays are being taken. It is replaced when the next array does not fit. */
  private slab = new Uint8Array(0)
  /** How much of `slab` has been handed out. */
  private usedBytes = 0

  constructor(slabBytes: number = 64 * 1024) {
    this.slabBytes = slabBytes
  }

  /** An array of `bytes` bytes with arbitrary contents. */
  take(bytes: number): Uint8Array {
    if (bytes * minArraysPerSlab > this.slabBytes) return new Uint8Array(bytes)
    if (this.slab.byteLength - this.usedBytes < bytes) {
      this.slab = new Uint8Array(this.slabBytes)
      this.usedBytes = 0
    }
    const start = this.usedBytes
    this.usedBytes += bytes
    return new Uint8Array(this.slab.buffer, start, bytes)
  }

  /**
   * Like {@link take}, but leaves headroom in front of a large array, so that {@link prepend} need not copy it.
   * Once the array is filled, it must never change, because the result of `prepend` may share its memory.
   */
  takeWithHeadroom(bytes: number): Uint8Array {
    if (bytes * minArraysPerSlab <= this.slabBytes) return this.take(bytes)
    const array = new Uint8Array(headroomBytes + bytes).subarray(headroomBytes)
    arraysWithHeadroom.add(array)
    return array
  }

  /**
   * Returns an array that has `headerBytes` bytes for the caller to fill, followed by the contents of `body`.
   * `body` itself stays valid.
   *
   * If `body` has enough headroom, the result shares its memory. That works only once for each body. A second
   * call, as for a retry, makes a copy, because the first header may still be in use.
   */
  prepend(headerBytes: number, body: Uint8Array): Uint8Array {
    const bytes = headerBytes + body.byteLength
    // `delete` claims the headroom, and returns `false` if it was not free. What remains of it passes to the
    // extended array.
    if (body.byteOffset >= headerBytes && arraysWithHeadroom.delete(body)) {
      const extended = new Uint8Array(body.buffer, body.byteOffset - headerBytes, bytes)
      arraysWithHeadroom.add(extended)
      return extended
    }
    const copy = this.takeWithHeadroom(bytes)
    copy.set(body, headerBytes)
    return copy
  }
}
