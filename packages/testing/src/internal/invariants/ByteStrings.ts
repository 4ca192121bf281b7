/**
 * The storage for the replies that `Divergence` remembers, one for each log index. With a separate object for
 * each reply, these would cause most of a simulated run's garbage collection.
 */

/** A map from numbers to short byte strings, which it stores one after another in a single growing buffer. */
export class ByteStrings {
  private bytes = new Uint8Array(4_096)
  private filledBytes = 0
  /** By key, the offsets in `bytes` at which each string starts and ends. An unused key has no start. */
  private readonly starts: Array<number | undefined> = []
  private readonly ends: Array<number> = []

  has(key: number): boolean {
    return this.starts[key] !== undefined
  }

  /** Stores a copy of `value` under `key`, which must be unused. */
  put(key: number, value: Uint8Array): void {
    const start = this.filledBytes
    const end = start + value.byteLength
    if (end > this.bytes.byteLength) this.grow(end)
    this.bytes.set(value, start)
    this.filledBytes = end
    this.starts[key] = start
    this.ends[key] = end
  }

  /** Whether the string under `key` is equal to `value`. */
  matches(key: number, value: Uint8Array): boolean {
    const { bytes } = this
    const start = this.starts[key]
    if (start === undefined || this.ends[key]! - start !== value.byteLength) return false
    for (let offset = 0; offset < value.byteLength; offset++) {
      if (bytes[start + offset] !== value[offset]) return false
    }
    return true
  }

  /** Returns a copy of the string under `key`; empty if there is none. */
  get(key: number): Uint8Array {
    return this.bytes.slice(this.starts[key] ?? 0, this.ends[key] ?? 0)
  }

  private grow(minBytes: number): void {
    const larger = new Uint8Array(Math.max(minBytes, 2 * this.bytes.byteLength))
    larger.set(this.bytes.subarray(0, this.filledBytes))
    this.bytes = larger
  }
}
