/**
 * Records that expire by the log's time, and that take a limited number of bytes.
 */
import { PriorityQueue } from "./PriorityQueue.ts"

/** What a record takes in memory in addition to its texts, so that the number of records is limited too. */
const overheadBytes = 256

/** More expired records than this are removed by the next commands, so that none takes long. */
const maxRemoved = 256

interface Expiring {
  /** The log's time from which the record does not exist any more; `null` if it does not expire. */
  readonly expiresMillis: number | null
}

interface Deadline<R> {
  readonly key: string
  readonly record: R
  readonly expiresMillis: number
}

interface Options<R> {
  readonly maxBytes: number
  readonly keyOf: (record: R) => string
  /** The size of a record's texts. */
  readonly bytesOf: (record: R) => number
}

export class ExpiringRecords<R extends Expiring> {
  private readonly byKey = new Map<string, R>()
  /** Also has records that were replaced or removed since. */
  private readonly deadlines = new PriorityQueue<Deadline<R>>(byTime)
  private readonly options: Options<R>
  private bytes = 0

  constructor(options: Options<R>) {
    this.options = options
  }

  /** Also the expired ones that were not removed yet. */
  records(): Iterable<R> {
    return this.byKey.values()
  }

  get(key: string, nowMillis: number): R | undefined {
    const record = this.byKey.get(key)
    return record === undefined || isExpired(record, nowMillis) ? undefined : record
  }

  /** Adds or replaces all these records, or none if there is no room. Removes expired ones first. */
  add(records: ReadonlyArray<R>, nowMillis: number): boolean {
    this.removeExpired(nowMillis)
    let bytes = this.bytes
    for (const record of records)
      bytes += this.sizeOf(record) - this.sizeOf(this.byKey.get(this.options.keyOf(record)))
    if (bytes > this.options.maxBytes && bytes > this.bytes) return false
    for (const record of records) this.set(record)
    return true
  }

  /** Adds or replaces a record although there may be no room. */
  set(record: R): void {
    const key = this.options.keyOf(record)
    this.bytes += this.sizeOf(record) - this.sizeOf(this.byKey.get(key))
    this.byKey.set(key, record)
    const { expiresMillis } = record
    if (expiresMillis === null) return
    this.deadlines.add({ key, record, expiresMillis })
    if (this.deadlines.size > 2 * this.byKey.size + maxRemoved) this.forgetReplaced()
  }

  delete(key: string): void {
    this.bytes -= this.sizeOf(this.byKey.get(key))
    this.byKey.delete(key)
  }

  /** The order is the same on every node, and so are the records that are left. */
  private removeExpired(nowMillis: number): void {
    for (let removed = 0; removed < maxRemoved;) {
      const first = this.deadlines.peek()
      if (first === undefined || first.expiresMillis > nowMillis) return
      this.deadlines.take()
      if (this.byKey.get(first.key) !== first.record) continue
      this.delete(first.key)
      removed++
    }
  }

  private forgetReplaced(): void {
    const current: Array<Deadline<R>> = []
    for (const [key, record] of this.byKey)
      if (record.expiresMillis !== null) current.push({ key, record, expiresMillis: record.expiresMillis })
    this.deadlines.replace(current)
  }

  private sizeOf(record: R | undefined): number {
    return record === undefined ? 0 : overheadBytes + this.options.bytesOf(record)
  }
}

const isExpired = ({ expiresMillis }: Expiring, nowMillis: number): boolean =>
  expiresMillis !== null && expiresMillis <= nowMillis

const byTime = (one: Deadline<unknown>, other: Deadline<unknown>): -1 | 0 | 1 => {
  if (one.expiresMillis !== other.expiresMillis) return one.expiresMillis < other.expiresMillis ? -1 : 1
  if (one.key === other.key) return 0
  return one.key < other.key ? -1 : 1
}
