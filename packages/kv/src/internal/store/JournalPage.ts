/**
 * Consecutive changes of the journal as bytes: the records, each followed by the previous one. A large change
 * shares its records with the store instead, and only its header and key are copied, for searches.
 */
import type { Bounds } from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"
import * as RecordFormat from "./RecordFormat.ts"

/** The first index below `length` from which on `holds` is true; `length` if there is none. */
export const bisect = (length: number, holds: (at: number) => boolean): number => {
  let low = 0
  let high = length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (holds(middle)) high = middle
    else low = middle + 1
  }
  return low
}

const maxChanges = 1024

/** A change as bytes. They are views, for use before the next write. */
export interface Change {
  /** The new record. That of a deletion has version 0 and no value. */
  readonly record: Uint8Array
  /** The record before the change; `undefined` if there was none, or if it took too much space. */
  readonly previous: Uint8Array | undefined
}

export class JournalPage {
  readonly bytes: Uint8Array
  /** The number of its first change. */
  first = 0
  size = 0
  /** The size of the records in `shared`. */
  sharedBytes = 0
  /** The large changes, by their places. */
  private readonly shared = new Map<number, Change>()
  private readonly view: DataView
  /** The offset of each change, and the end of the last one. */
  private readonly starts: Uint32Array
  /** The places of the changes in the order of their keys, of a complete page that was searched. */
  private sorted: Uint16Array | undefined

  constructor(bytes: number) {
    this.bytes = new Uint8Array(bytes)
    this.starts = new Uint32Array(Math.min(maxChanges, Math.floor(bytes / RecordFormat.headerBytes)) + 1)
    this.view = new DataView(this.bytes.buffer)
  }

  /** Removes all changes. The next one has the number `first`. */
  begin(first: number): this {
    this.first = first
    this.size = 0
    this.sorted = undefined
    this.sharedBytes = 0
    this.shared.clear()
    return this
  }

  hasCapacityFor(bytes: number): boolean {
    return this.size < maxChanges && this.starts[this.size]! + bytes <= this.bytes.byteLength
  }

  add(record: Uint8Array, previous: Uint8Array | undefined): void {
    const start = this.starts[this.size]!
    const previousStart = start + record.byteLength
    this.bytes.set(record, start)
    if (previous !== undefined) this.bytes.set(previous, previousStart)
    this.size += 1
    this.starts[this.size] = previousStart + (previous?.byteLength ?? 0)
  }

  /** Adds a change whose records never change. It needs capacity only for the head of `record`. */
  share(record: Uint8Array, previous: Uint8Array | undefined): void {
    this.shared.set(this.size, { record, previous })
    this.sharedBytes += record.byteLength + (previous?.byteLength ?? 0)
    this.add(RecordFormat.headOf(record), undefined)
  }

  revisionAt(at: number): number {
    return RecordFormat.revisionOf(this.view, this.starts[at]!)
  }

  keyAt(at: number): string {
    return RecordFormat.keyOf(this.bytes, this.view, this.starts[at]!)
  }

  changeAt(at: number): Change {
    const shared = this.shared.get(at)
    if (shared !== undefined) return shared
    const start = this.starts[at]!
    const end = this.starts[at + 1]!
    const previousStart = start + RecordFormat.lengthOf(this.view, start)
    return {
      record: this.bytes.subarray(start, previousStart),
      previous: previousStart < end ? this.bytes.subarray(previousStart, end) : undefined
    }
  }

  /** The first change of a key in the range, from `from` to before `to`; `to` if there is none. */
  find(range: ByteRange, from: number, to: number): number {
    for (let at = from; at < to; at++) if (this.isWithin(range, at)) return at
    return to
  }

  /**
   * As `find`, for a complete page, which is sorted once. After the loss of a node, many watches search the
   * same pages.
   */
  findSorted({ from: start, to: end }: ByteRange, from: number, to: number): number {
    const sorted = (this.sorted ??= this.sort())
    let found = to
    const first = bisect(sorted.length, (place) => this.compareKey(sorted[place]!, start) >= 0)
    for (let place = first; place < sorted.length; place++) {
      const at = sorted[place]!
      if (end !== undefined && this.compareKey(at, end) >= 0) break
      if (at >= from && at < found) found = at
    }
    return found
  }

  isWithin({ from, to }: ByteRange, at: number): boolean {
    return this.compareKey(at, from) >= 0 && (to === undefined || this.compareKey(at, to) < 0)
  }

  private sort(): Uint16Array {
    const keys = Array.from({ length: this.size }, (_, at) => {
      const start = this.starts[at]! + RecordFormat.headerBytes
      return this.bytes.subarray(start, start + RecordFormat.keyLengthOf(this.view, this.starts[at]!))
    })
    return Uint16Array.from(keys.keys()).sort((one, other) => this.compareKey(one, keys[other]!))
  }

  /** Compares the key of a change with `other`: negative if it is first, 0 if they are equal. */
  private compareKey(at: number, other: Uint8Array): number {
    const start = this.starts[at]! + RecordFormat.headerBytes
    const length = RecordFormat.keyLengthOf(this.view, this.starts[at]!)
    const common = Math.min(length, other.byteLength)
    for (let i = 0; i < common; i++) {
      const difference = this.bytes[start + i]! - other[i]!
      if (difference !== 0) return difference
    }
    return length - other.byteLength
  }
}

/** The bounds of a range as bytes. */
export class ByteRange {
  readonly from: Uint8Array
  readonly to: Uint8Array | undefined

  constructor({ from, to }: Bounds) {
    this.from = KeyText.toBytes(from)
    this.to = to === null ? undefined : KeyText.toBytes(to)
  }
}
