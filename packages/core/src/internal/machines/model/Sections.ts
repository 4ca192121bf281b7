/**
 * The bytes of a snapshot: one section for each state machine, in the order of `SnapshotMeta.machines`.
 *
 * The length of a section is not known before it is encoded. So it consists of frames, each with its length
 * in four bytes (little-endian), and ends with a length of 0. The last section has no frames and ends with
 * the snapshot. A database comes last, so that its copy is passed on as it is, and a snapshot that omits it
 * just ends earlier.
 */
import * as Bytes from "effect/Bytes"

const lengthBytes = 4

export const encodeLength = (length: number): Uint8Array => {
  const bytes = new Uint8Array(lengthBytes)
  new DataView(bytes.buffer).setUint32(0, length, true)
  return bytes
}

/** The chunks of all sections. They are encoded while they are consumed. */
export const join = (sections: ReadonlyArray<Iterable<Uint8Array>>): Iterable<Uint8Array> => ({
  *[Symbol.iterator]() {
    for (const section of sections.slice(0, -1)) {
      for (const chunk of section) {
        if (chunk.byteLength === 0) continue
        yield encodeLength(chunk.byteLength)
        yield chunk
      }
      yield encodeLength(0)
    }
    yield* sections.at(-1) ?? []
  }
})

/**
 * Joins the records of a table into chunks of about `chunkBytes`. They are copied only while the chunks are
 * read.
 */
export const concatRecords = (records: Iterable<Uint8Array>, chunkBytes: number): Iterable<Uint8Array> => ({
  *[Symbol.iterator]() {
    const parts: Array<Uint8Array> = []
    let bytes = 0
    for (const record of records) {
      parts.push(record)
      bytes += record.byteLength
      if (bytes < chunkBytes) continue
      yield Bytes.concat(parts.splice(0))
      bytes = 0
    }
    if (bytes > 0) yield Bytes.concat(parts)
  }
})

/** Splits the chunks of a snapshot, which may have any size, into its sections. */
export class Splitter {
  private readonly count: number
  private readonly onBytes: (position: number, bytes: Uint8Array) => void
  private position = 0
  /** The bytes that the current frame still has. */
  private left = 0
  private readonly length: Array<number> = []
  private framedBytes = 0

  constructor(count: number, onBytes: (position: number, bytes: Uint8Array) => void) {
    this.count = count
    this.onBytes = onBytes
  }

  /** The offset of the last section in the snapshot, once it is reached. */
  get lastOffset(): number | undefined {
    return this.position >= this.count - 1 ? this.framedBytes : undefined
  }

  add(chunk: Uint8Array): void {
    let at = 0
    while (at < chunk.byteLength && this.position < this.count - 1) {
      if (this.left > 0) {
        const bytes = chunk.subarray(at, at + this.left)
        this.left -= bytes.byteLength
        at += bytes.byteLength
        this.onBytes(this.position, bytes)
      } else if (this.length.push(chunk[at++]!) === lengthBytes) {
        this.left = this.length.splice(0).reduceRight((sum, byte) => 256 * sum + byte)
        if (this.left === 0) this.position += 1
      }
    }
    this.framedBytes += at
    if (at === chunk.byteLength) return
    if (this.count === 0)
      throw new RangeError("the snapshot has bytes, but its metadata names no state machine")
    this.onBytes(this.position, chunk.subarray(at))
  }

  /** Throws if sections are missing. */
  finish(): void {
    if (this.lastOffset === undefined)
      throw new RangeError(`the snapshot ends in section ${this.position + 1} of ${this.count}`)
  }
}
