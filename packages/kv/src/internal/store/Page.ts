/**
 * A buffer in which `RecordHeap` stores records (see `RecordFormat`), one after another. A record is
 * identified by `start`, its offset in the page.
 *
 * A record is _live_ until its key is overwritten or deleted, or it is moved to another page. Dead records
 * keep their space, and a single live one keeps the whole buffer in memory. So a page has a count of its live
 * bytes, from which the heap decides when to move the remaining records out.
 */
import type { Entry } from "./Entry.ts"
import type { KeyProbe } from "./KvKey.ts"
import * as RecordFormat from "./RecordFormat.ts"

export class Page {
  readonly bytes: Uint8Array
  readonly view: DataView
  /** The number by which `HashIndex` refers to this page. `HashIndex.addPage` assigns it. */
  number = -1
  /** The total size of the live records. `HashIndex` keeps it up to date. */
  liveBytes = 0
  /**
   * Whether someone outside the heap may have kept a view of the bytes. A pinned page is never reused,
   * because new records would overwrite what that view shows.
   */
  isPinned = false
  /**
   * How many forks (copy-on-write views) of the heap had been taken when this page was put to use. Only later
   * forks can refer to its records.
   */
  epoch = 0
  /** Whether the heap has finished filling this page. Only a sealed page is emptied for being sparse. */
  isSealed = false
  /** The records, both live and dead, lie between the offsets `recordsStart` and `recordsEnd`. */
  private recordsStart = 0
  private recordsEnd = 0

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }

  /**
   * Makes a page from a chunk of a snapshot, without copying it. Its records begin at `start`, and the caller
   * reports their end with `endAt`. The page is pinned, because others may use the buffer too.
   */
  static borrowed(bytes: Uint8Array, start: number): Page {
    // The storage may have returned a Node.js `Buffer`, whose `slice` does not copy. Readers of records rely
    // on `slice` to copy, so the page needs a plain `Uint8Array`.
    const page = new Page(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength))
    page.isPinned = true
    page.recordsStart = start
    return page
  }

  endAt(end: number): void {
    this.recordsEnd = end
  }

  /** Prepares an empty page for new records. */
  reset(epoch: number): this {
    this.epoch = epoch
    this.isSealed = false
    this.recordsEnd = 0
    return this
  }

  hasCapacityFor(bytes: number): boolean {
    return this.bytes.byteLength - this.recordsEnd >= bytes
  }

  /** Whether live records take up less than half of the buffer. */
  get isSparse(): boolean {
    return 2 * this.liveBytes < this.bytes.byteLength
  }

  /**
   * Appends a record with version 1, as for a new key, and returns its offset. If the key turns out to exist,
   * the caller corrects the record with `makeNextVersion`. The page must have room for the record.
   */
  write(key: KeyProbe, value: Uint8Array, revision: number, lease: bigint | null = null): number {
    const start = this.recordsEnd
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
    this.recordsEnd = valueStart + value.byteLength
    return start
  }

  /** Makes the record at `start` the next version of the record that it replaces. */
  makeNextVersion(start: number, previous: Page, previousStart: number): void {
    RecordFormat.makeNextVersion(this.view, start, previous.view, previousStart)
  }

  /** Appends a copy of a record, and returns its offset. */
  append(record: Uint8Array): number {
    const start = this.recordsEnd
    this.bytes.set(record, start)
    this.recordsEnd += record.byteLength
    return start
  }

  /** The offsets of all records, both live and dead. */
  starts(): ReadonlyArray<number> {
    const starts: Array<number> = []
    for (let start = this.recordsStart; start < this.recordsEnd; start += this.lengthOf(start))
      starts.push(start)
    return starts
  }

  lengthOf(start: number): number {
    return RecordFormat.lengthOf(this.view, start)
  }

  /** A view of a record. It does not pin the page, so it is valid only until the next write to the heap. */
  record(start: number): Uint8Array {
    return this.bytes.subarray(start, start + this.lengthOf(start))
  }

  /** Loads the key of a record into `probe`, and returns `probe`. */
  probeAt(start: number, probe: KeyProbe): KeyProbe {
    return probe.loadBytes(
      this.bytes,
      start + RecordFormat.headerBytes,
      RecordFormat.keyLengthOf(this.view, start)
    )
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

  /**
   * Returns the entry of a record, and pins the page, because the value is a view that the caller may keep.
   */
  pin(start: number, key: string): Entry {
    this.isPinned = true
    return RecordFormat.entryOf(this.view, start, key, RecordFormat.valueOf(this.bytes, this.view, start))
  }
}
