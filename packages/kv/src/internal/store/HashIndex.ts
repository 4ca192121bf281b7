/**
 * An index of keys by extendible hashing.
 *
 * A bucket has the keys of a range of hashes, as one array of integers with hash, page and offset of each
 * key. So there is no object for a key. The keys are sorted by hash and then by key, so equal states have the
 * same order.
 */
import { hashBits, type KeyProbe } from "./KvKey.ts"
import type { Page } from "./Page.ts"

/** Integers for a key: hash, number of the page, offset in the page. */
const width = 3
const initialCapacity = 256

/** Pages by their numbers. */
export type Pages = ReadonlyArray<Page | undefined>

/** Where a record is. */
export interface Position {
  readonly page: Page
  readonly start: number
}

export class Bucket {
  /** The only index that may write to this bucket; others copy it first. */
  readonly owner: object
  /** The number of first bits that all hashes have in common. */
  readonly localDepth: number
  private length: number
  private integers: Int32Array

  private constructor(owner: object, depth: number, length: number, integers: Int32Array) {
    this.owner = owner
    this.localDepth = depth
    this.length = length
    this.integers = integers
  }

  static empty(owner: object): Bucket {
    return new Bucket(owner, 0, 0, new Int32Array(width * initialCapacity))
  }

  /** A copy that `owner` may write to. */
  copyFor(owner: object): Bucket {
    return new Bucket(owner, this.localDepth, this.length, this.integers.slice())
  }

  /** The number of keys. */
  get size(): number {
    return this.length
  }

  get isFull(): boolean {
    return width * this.length === this.integers.length
  }

  pageAt(at: number): number {
    return this.integers[width * at + 1]!
  }

  startAt(at: number): number {
    return this.integers[width * at + 2]!
  }

  /** The place of the key; if it is missing, -1 minus the place where it belongs. */
  find(key: KeyProbe, pages: Pages): number {
    const { integers } = this
    if (this.isAfterAll(key)) return -1 - this.length
    let low = 0
    let high = this.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const order = key.hash - integers[width * middle]! || this.compare(key, middle, pages)
      if (order === 0) return middle
      if (order > 0) low = middle + 1
      else high = middle
    }
    return -1 - low
  }

  /** Sets the new position of a key's record. */
  move(at: number, page: number, start: number): void {
    this.integers[width * at + 1] = page
    this.integers[width * at + 2] = start
  }

  insert(at: number, hash: number, page: number, start: number): void {
    if (at < this.length) this.integers.copyWithin(width * (at + 1), width * at, width * this.length)
    this.integers[width * at] = hash
    this.move(at, page, start)
    this.length += 1
  }

  remove(at: number): void {
    this.integers.copyWithin(width * at, width * (at + 1), width * this.length)
    this.length -= 1
  }

  /** Two buckets, by the next bit of the hashes. */
  split(owner: object): readonly [Bucket, Bucket] {
    const depth = this.localDepth + 1
    const border = this.countWithout(1 << (hashBits - depth))
    const upper = this.integers.slice()
    upper.copyWithin(0, width * border, width * this.length)
    return [
      new Bucket(owner, depth, border, this.integers.slice()),
      new Bucket(owner, depth, this.length - border, upper)
    ]
  }

  /** A copy with twice the capacity. */
  grownFor(owner: object): Bucket {
    const integers = new Int32Array(2 * this.integers.length)
    integers.set(this.integers)
    return new Bucket(owner, this.localDepth, this.length, integers)
  }

  /** The number of hashes without this bit, which come first. */
  private countWithout(bit: number): number {
    let count = 0
    while (count < this.length && (this.integers[width * count]! & bit) === 0) count++
    return count
  }

  /** A fast path for restored snapshots, because their records are in this order. */
  private isAfterAll(key: KeyProbe): boolean {
    return this.length > 0 && key.hash > this.integers[width * (this.length - 1)]!
  }

  private compare(key: KeyProbe, at: number, pages: Pages): number {
    return pages[this.pageAt(at)]!.compareKey(key, this.startAt(at))
  }
}

/**
 * The directory is doubled only if buckets then have this many keys on average. Otherwise the full bucket
 * grows, because keys can be chosen so that their hashes start with the same bits.
 */
const minMeanBucketSize = 32

/**
 * The position of each key's record. `fork` copies it for a snapshot at once: it shares all buckets, and the
 * next write to a shared bucket copies that one. A full bucket is split in two, so no write takes long.
 */
export class HashIndex {
  /** The number of keys. */
  size = 0
  /** The size of all records. */
  byteLength = 0
  /** Buckets by the first `globalDepth` bits of a hash. A bucket with a smaller depth is in several slots. */
  private directory: Array<Bucket>
  private globalDepth = 0
  private owner: object
  private pages: Array<Page | undefined> = []
  private readonly freeNumbers: Array<number> = []

  constructor() {
    this.owner = {}
    this.directory = [Bucket.empty(this.owner)]
  }

  /** A copy for reading, which later writes to this index do not change. */
  fork(): HashIndex {
    const fork = new HashIndex()
    fork.size = this.size
    fork.byteLength = this.byteLength
    fork.directory = this.directory.slice()
    fork.globalDepth = this.globalDepth
    fork.pages = this.pages.slice()
    // From now on all buckets are shared.
    this.owner = {}
    return fork
  }

  /** All pages that it keeps in memory. */
  get keptPages(): ReadonlyArray<Page> {
    return this.pages.filter((page) => page !== undefined)
  }

  /** Adds a page, so that `set` can refer to it. */
  addPage(page: Page): void {
    page.number = this.freeNumbers.pop() ?? this.pages.length
    this.pages[page.number] = page
  }

  /** Removes a page without used records. */
  removePage(page: Page): void {
    this.pages[page.number] = undefined
    this.freeNumbers.push(page.number)
  }

  /** Calls `found` with the position of the key's record; `undefined` if the key does not exist. */
  find<A>(key: KeyProbe, found: (page: Page, start: number) => A): A | undefined {
    const bucket = this.bucketOf(key)
    const at = bucket.find(key, this.pages)
    return at < 0 ? undefined : found(this.pageOf(bucket, at), bucket.startAt(at))
  }

  /** Sets the position of the key's record. Returns that of its previous record. */
  set(key: KeyProbe, page: Page, start: number): Position | undefined {
    const bucket = this.writableBucketOf(key)
    const at = bucket.find(key, this.pages)
    this.addLiveBytes(page, page.lengthOf(start))
    if (at < 0) {
      bucket.insert(-1 - at, key.hash, page.number, start)
      this.size += 1
      return undefined
    }
    const previous = { page: this.release(bucket, at), start: bucket.startAt(at) }
    bucket.move(at, page.number, start)
    return previous
  }

  /** Removes a key. Returns the position of its record. */
  delete(key: KeyProbe): Position | undefined {
    // Removing a missing key must not copy a bucket.
    if (this.bucketOf(key).find(key, this.pages) < 0) return undefined
    const bucket = this.writableBucketOf(key)
    const at = bucket.find(key, this.pages)
    const previous = { page: this.release(bucket, at), start: bucket.startAt(at) }
    bucket.remove(at)
    this.size -= 1
    return previous
  }

  /** All buckets, in the order of their hashes. */
  *buckets(): Generator<Bucket> {
    for (let at = 0; at < this.directory.length;) {
      const bucket = this.directory[at]!
      yield bucket
      at += this.slotsOf(bucket)
    }
  }

  /** The page of a key's record. */
  pageOf(bucket: Bucket, at: number): Page {
    return this.pages[bucket.pageAt(at)]!
  }

  private release(bucket: Bucket, at: number): Page {
    const page = this.pageOf(bucket, at)
    this.addLiveBytes(page, -page.lengthOf(bucket.startAt(at)))
    return page
  }

  private addLiveBytes(page: Page, bytes: number): void {
    page.liveBytes += bytes
    this.byteLength += bytes
  }

  private bucketOf(key: KeyProbe): Bucket {
    return this.directory[this.slotOf(key)]!
  }

  private slotOf(key: KeyProbe): number {
    return key.hash >>> (hashBits - this.globalDepth)
  }

  /** The number of slots of a bucket in the directory. */
  private slotsOf(bucket: Bucket): number {
    return 1 << (this.globalDepth - bucket.localDepth)
  }

  /** The bucket of a key, with space for another key and not shared. */
  private writableBucketOf(key: KeyProbe): Bucket {
    let bucket = this.bucketOf(key)
    while (bucket.isFull) {
      this.reserve(bucket, key)
      bucket = this.bucketOf(key)
    }
    return bucket.owner === this.owner ? bucket : this.replace(bucket, key, [bucket.copyFor(this.owner)])
  }

  private reserve(bucket: Bucket, key: KeyProbe): void {
    if (bucket.localDepth < this.globalDepth) return void this.replace(bucket, key, bucket.split(this.owner))
    if (this.size < 2 * this.directory.length * minMeanBucketSize)
      return void this.replace(bucket, key, [bucket.grownFor(this.owner)])
    this.directory = this.directory.flatMap((each) => [each, each])
    this.globalDepth += 1
  }

  /** Replaces a bucket by others, each with the same number of slots. Returns the first. */
  private replace(bucket: Bucket, key: KeyProbe, others: ReadonlyArray<Bucket>): Bucket {
    const slots = this.slotsOf(bucket)
    const first = this.slotOf(key) & -slots
    const share = slots / others.length
    for (const [at, other] of others.entries())
      this.directory.fill(other, first + at * share, first + (at + 1) * share)
    return others[0]!
  }
}
