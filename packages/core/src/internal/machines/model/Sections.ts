/**
 * The layout of a snapshot's bytes: one _section_ for each state machine, in the order of
 * `SnapshotMeta.machines`. {@link join} writes this layout, and {@link Splitter} reads it.
 *
 * A section is encoded while it is written, so its length is not known in advance. It is therefore split into
 * _frames_, each of which begins with its length in four bytes (little-endian). A length of 0 ends the
 * section. The last section needs no frames, because it ends where the snapshot does:
 *
 * ```text
 * [length] bytes [length] bytes [0]    the first section
 * [length] bytes [0]                   the second section
 * bytes                                the last section
 * ```
 *
 * A SQL machine is always last. So the copy of its database can be appended as it is, and a snapshot that
 * leaves the database out simply ends earlier.
 */
import * as Bytes from "effect/Bytes"

const prefixBytes = 4

/** Encodes the length prefix of a frame. `BackupFormat` uses the same prefix. */
export const encodeLength = (length: number): Uint8Array => {
  const bytes = new Uint8Array(prefixBytes)
  new DataView(bytes.buffer).setUint32(0, length, true)
  return bytes
}

/**
 * Joins sections into the chunks of a snapshot. It is lazy: a section is encoded only as its chunks are read.
 */
export const join = (sections: ReadonlyArray<Iterable<Uint8Array>>): Iterable<Uint8Array> => ({
  *[Symbol.iterator]() {
    for (const section of sections.slice(0, -1)) {
      for (const chunk of section) {
        // An empty frame would be read as the end of the section.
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
 * Packs many small records, such as idempotency keys or scheduled items, into chunks of about `chunkBytes`.
 * It is lazy: the records are copied only as the chunks are read.
 */
export const concatRecords = (records: Iterable<Uint8Array>, chunkBytes: number): Iterable<Uint8Array> => ({
  *[Symbol.iterator]() {
    let pending: Array<Uint8Array> = []
    let pendingBytes = 0
    for (const record of records) {
      pending.push(record)
      pendingBytes += record.byteLength
      if (pendingBytes < chunkBytes) continue
      yield Bytes.concat(pending)
      pending = []
      pendingBytes = 0
    }
    if (pendingBytes > 0) yield Bytes.concat(pending)
  }
})

/**
 * Splits a snapshot into its sections, and passes their bytes to `onBytes` without the length prefixes. The
 * chunks may be cut anywhere, even in the middle of a prefix.
 */
export class Splitter {
  private readonly sectionCount: number
  private readonly onBytes: (sectionIndex: number, bytes: Uint8Array) => void
  /** The section that is being read, counted from 0. */
  private sectionIndex = 0
  /** How many bytes of the current frame are still to come. At 0, a length prefix comes next. */
  private remainingFrameBytes = 0
  /** The bytes of the next length prefix that have arrived so far. */
  private partialPrefix: Array<number> = []
  /** How many bytes were read from the sections before the last one, including their prefixes. */
  private framedBytes = 0

  constructor(sectionCount: number, onBytes: (sectionIndex: number, bytes: Uint8Array) => void) {
    this.sectionCount = sectionCount
    this.onBytes = onBytes
  }

  /**
   * The offset of the last section in the snapshot; `undefined` until all earlier sections have been read.
   */
  get lastOffset(): number | undefined {
    return this.isInLastSection() ? this.framedBytes : undefined
  }

  /** Reads the next chunk. Throws if there are bytes although `sectionCount` is 0. */
  add(chunk: Uint8Array): void {
    let offset = 0
    while (offset < chunk.byteLength && !this.isInLastSection()) {
      if (this.remainingFrameBytes > 0) {
        const bytes = chunk.subarray(offset, offset + this.remainingFrameBytes)
        this.remainingFrameBytes -= bytes.byteLength
        offset += bytes.byteLength
        this.onBytes(this.sectionIndex, bytes)
      } else {
        this.addPrefixByte(chunk[offset]!)
        offset += 1
      }
    }
    this.framedBytes += offset
    if (offset === chunk.byteLength) return

    // The rest of the chunk belongs to the last section, which has no frames.
    if (this.sectionCount === 0)
      throw new RangeError("the snapshot has bytes, but its metadata names no state machine")
    this.onBytes(this.sectionIndex, chunk.subarray(offset))
  }

  /**
   * Call it after the last chunk. Throws if the snapshot ends before its last section begins. It cannot tell
   * whether the last section is complete.
   */
  finish(): void {
    if (!this.isInLastSection())
      throw new RangeError(`the snapshot ends in section ${this.sectionIndex + 1} of ${this.sectionCount}`)
  }

  /** Also true if there are no sections at all. */
  private isInLastSection(): boolean {
    return this.sectionIndex >= this.sectionCount - 1
  }

  /** Once the prefix is complete, begins its frame, or moves on to the next section if the length is 0. */
  private addPrefixByte(byte: number): void {
    this.partialPrefix.push(byte)
    if (this.partialPrefix.length < prefixBytes) return
    // The prefix is little-endian, so its last byte is the most significant.
    this.remainingFrameBytes = this.partialPrefix.reduceRight((length, next) => 256 * length + next)
    this.partialPrefix = []
    if (this.remainingFrameBytes === 0) this.sectionIndex += 1
  }
}
