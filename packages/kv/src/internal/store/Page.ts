/**
 * A buffer with many records. It stays in memory as long as one of them is used, so it counts the used bytes.
 */
import type { Entry } from "./Entry.ts"
import type { KeyProbe } from "./KvKey.ts"
import * as RecordFormat from "./RecordFormat.ts"

export class Page {
  readonly bytes: Uint8Array
  readonly view: DataView
  /** Its number in the index, while it has used records. */
  number = -1
  /** The size of all used records. */
  liveBytes = 0
  /** Whether a caller may have a view of its bytes. Then the page must not be reused. */
  isPinned = false
  /** The number of forks before its first record. Later forks can contain its records. */
  epoch = 0
  /** It gets no more records until it is reused. */
  isSealed = false
  /** All records, including unused ones, are between this offset and `filledBytes`. */
  private firstStart = 0
  private filledBytes = 0

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }

  /**
   * A page of existing records from `start`, up to the offset given to `endAt`. Others may use the buffer
   * too.
   */
  static borrowed(bytes: Uint8Array, start: number): Page {
    // A storage may return a `Buffer`, whose `slice` does not copy.
    const page = new Page(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength))
    page.isPinned = true
    page.firstStart = start
    return page
  }

  endAt(end: number): void {
    this.filledBytes = end
  }

  /** Prepares an empty page for new records. */
  reset(epoch: number): this {
    this.epoch = epoch
    this.isSealed = false
    this.filledBytes = 0
    return this
  }

  hasCapacityFor(bytes: number): boolean {
    return this.bytes.byteLength - this.filledBytes >= bytes
  }

  /** Whether less than half of it is used. */
  get isSparse(): boolean {
    return 2 * this.liveBytes < this.bytes.byteLength
  }

  /** Appends the record of a new key, and returns its offset. */
  write(key: KeyProbe, value: Uint8Array, revision: number, lease: bigint | null = null): number {
    const start = this.filledBytes
    const keyStart = start + RecordFormat.headerBytes
    const valueStart = keyStart + key.length
    RecordFormat.writeHeader(this.view, start, {
      keyLength: key.length,
      valueLength: value.byteLength,
      revision,
      createRevision: revision,
      version: 1,
      lease
    })
    key.copyTo(this.bytes, keyStart)
    this.bytes.set(value, valueStart)
    this.filledBytes = valueStart + value.byteLength
    return start
  }

  /** Makes a record the next version of a previous one of the same key. */
  succeed(start: number, previous: Page, previousStart: number): void {
    RecordFormat.succeed(this.view, start, previous.view, previousStart)
  }

  /** Appends a copy of a record, and returns its offset. */
  append(record: Uint8Array): number {
    const start = this.filledBytes
    this.bytes.set(record, start)
    this.filledBytes += record.byteLength
    return start
  }

  /** The offsets of all records, including unused ones. */
  starts(): ReadonlyArray<number> {
    const starts: Array<number> = []
    for (let start = this.firstStart; start < this.filledBytes; start += this.lengthOf(start))
      starts.push(start)
    return starts
  }

  lengthOf(start: number): number {
    return RecordFormat.lengthOf(this.view, start)
  }

  record(start: number): Uint8Array {
    return this.bytes.subarray(start, start + this.lengthOf(start))
  }

  /** Sets `key` to the key of a record. */
  probeAt(start: number, key: KeyProbe): KeyProbe {
    return key.in(this.bytes, start + RecordFormat.headerBytes, RecordFormat.keyLengthOf(this.view, start))
  }

  /** Compares `key` with that of a record: negative if `key` is first, 0 if they are equal. */
  compareKey(key: KeyProbe, start: number): number {
    return key.compareTo(
      this.bytes,
      start + RecordFormat.headerBytes,
      RecordFormat.keyLengthOf(this.view, start)
    )
  }

  revisionOf(start: number): number {
    return RecordFormat.revisionOf(this.view, start)
  }

  /** The entry of a record. The caller may keep its value, which is a view, so this page is never reused. */
  pin(start: number, key: string): Entry {
    this.isPinned = true
    return RecordFormat.entryOf(this.view, start, key, RecordFormat.valueOf(this.bytes, this.view, start))
  }
}
