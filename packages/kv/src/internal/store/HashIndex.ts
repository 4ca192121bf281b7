/**
 * The index from each key of the key-value store to its _record_, which is the key, its value and its
 * metadata as bytes (`RecordFormat`). Records are in large buffers, the _pages_. `RecordHeap` manages those,
 * and is the only writer of this index.
 *
 * The index uses extendible hashing. A _directory_ has one _slot_ for each value of a hash's leading bits,
 * and each slot points to a _bucket_, which holds the keys of a range of hashes. A full bucket is split in
 * two. Unlike an ordinary hash table, the index never rehashes all keys at once, so no write takes long.
 *
 * A bucket is one array of integers, so the garbage collector has no object to visit for each key
 * (docs/decisions/key-value-store.md). Its keys are sorted by hash and then by their bytes, so equal states
 * list their keys in the same order, whatever the order of the writes.
 *
 * Buckets are copy-on-write, so a snapshot can take a fork (a read-only view) without copying them.
 */
import { hashBits, type KeyProbe } from "./KvKey.ts"
import type { Page } from "./Page.ts"

/**
 * A bucket has three integers for each key: its hash, the number of its record's page, and the offset at
 * which the record starts in that page. The key itself is only in the record.
 */
const intsPerKey = 3
const pageField = 1
const startField = 2

/** How many keys a bucket can hold, unless it has grown. */
const initialCapacity = 256

/** The pages by their numbers. A number that is free has `undefined`. */
export type Pages = ReadonlyArray<Page | undefined>

/** Where a record is: its page, and its offset in that page. */
export interface RecordLocation {
  readonly page: Page
  readonly start: number
}

/**
 * The keys whose hashes start with the same `localDepth` bits. A parameter `at` is the index of a key in the
 * bucket.
 */
export class Bucket {
  /** The bucket may be changed only by the `HashIndex` whose current `owner` is this token. */
  readonly owner: object
  /** How many leading bits of a hash select this bucket. */
  readonly localDepth: number
  /** The number of keys. `integers` has spare capacity after them. */
  private length: number
  private integers: Int32Array

  private constructor(owner: object, depth: number, length: number, integers: Int32Array) {
    this.owner = owner
    this.localDepth = depth
    this.length = length
    this.integers = integers
  }

  static empty(owner: object): Bucket {
    return new Bucket(owner, 0, 0, new Int32Array(intsPerKey * initialCapacity))
  }

  /** A copy that `owner` may write to. */
  copyFor(owner: object): Bucket {
    return new Bucket(owner, this.localDepth, this.length, this.integers.slice())
  }

  get size(): number {
    return this.length
  }

  get isFull(): boolean {
    return intsPerKey * this.length === this.integers.length
  }

  pageNumberAt(at: number): number {
    return this.integers[intsPerKey * at + pageField]!
  }

  startAt(at: number): number {
    return this.integers[intsPerKey * at + startField]!
  }

  /**
   * Returns the index of the key. If the key is missing, the result is negative: `-1 - index`, with the index
   * at which it would be inserted. `pages` are needed to compare keys whose hashes are equal.
   */
  find(key: KeyProbe, pages: Pages): number {
    const { integers } = this
    if (this.isAfterAll(key)) return -1 - this.length
    let low = 0
    let high = this.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const hashOrder = key.hash - integers[intsPerKey * middle]!
      const order = hashOrder === 0 ? this.compareKey(key, middle, pages) : hashOrder
      if (order === 0) return middle
      if (order > 0) low = middle + 1
      else high = middle
    }
    return -1 - low
  }

  /** Sets the new location of a key's record. */
  move(at: number, pageNumber: number, start: number): void {
    this.integers[intsPerKey * at + pageField] = pageNumber
    this.integers[intsPerKey * at + startField] = start
  }

  /** Inserts a key at the index that `find` reported for it. The bucket must not be full. */
  insert(at: number, hash: number, pageNumber: number, start: number): void {
    if (at < this.length)
      this.integers.copyWithin(intsPerKey * (at + 1), intsPerKey * at, intsPerKey * this.length)
    this.integers[intsPerKey * at] = hash
    this.move(at, pageNumber, start)
    this.length += 1
  }

  remove(at: number): void {
    this.integers.copyWithin(intsPerKey * at, intsPerKey * (at + 1), intsPerKey * this.length)
    this.length -= 1
  }

  /**
   * Returns two new buckets, each with the capacity of this one: first the keys whose hash has 0 in the next
   * bit, and then those with 1.
   */
  split(owner: object): readonly [Bucket, Bucket] {
    const depth = this.localDepth + 1
    const nextBit = 1 << (hashBits - depth)
    const lowerLength = this.countWithout(nextBit)
    const upper = this.integers.slice()
    upper.copyWithin(0, intsPerKey * lowerLength, intsPerKey * this.length)
    return [
      new Bucket(owner, depth, lowerLength, this.integers.slice()),
      new Bucket(owner, depth, this.length - lowerLength, upper)
    ]
  }

  /** A copy with twice the capacity. */
  grownFor(owner: object): Bucket {
    const integers = new Int32Array(2 * this.integers.length)
    integers.set(this.integers)
    return new Bucket(owner, this.localDepth, this.length, integers)
  }

  /**
   * Counts the hashes in which `bit` is 0. They come first, because the hashes are sorted and agree in all
   * higher bits.
   */
  private countWithout(bit: number): number {
    let count = 0
    while (count < this.length && (this.integers[intsPerKey * count]! & bit) === 0) count++
    return count
  }

  /**
   * Whether the key's hash is greater than all in the bucket. This saves the binary search while a snapshot
   * is restored, because its records arrive in the order of their hashes.
   */
  private isAfterAll(key: KeyProbe): boolean {
    return this.length > 0 && key.hash > this.integers[intsPerKey * (this.length - 1)]!
  }

  private compareKey(key: KeyProbe, at: number, pages: Pages): number {
    return pages[this.pageNumberAt(at)]!.compareKey(key, this.startAt(at))
  }
}

/**
 * The directory is doubled only if it then still has this many keys for each slot, on average. Otherwise the
 * full bucket grows instead. Someone could choose keys whose hashes start with the same bits, and without
 * this limit, the attempts to separate them would double the directory again and again.
 */
const minKeysPerSlot = 32

/**
 * The location of each key's record. It also counts the bytes of those records, in total and for each page
 * (`Page.liveBytes`).
 */
export class HashIndex {
  /** The number of keys. */
  size = 0
  /** The total size of the records that the keys point to. */
  byteLength = 0
  /**
   * The buckets, indexed by the first `globalDepth` bits of a hash. A bucket with a smaller `localDepth`
   * occupies several adjacent slots.
   */
  private directory: Array<Bucket>
  private globalDepth = 0
  /**
   * The token that marks the buckets that this index may change in place. `fork` replaces it. A bucket with
   * any other token may be shared with a fork, and is copied before it is changed.
   */
  private owner: object
  private pages: Array<Page | undefined> = []
  /** The numbers of removed pages, which `addPage` reuses. */
  private readonly freeNumbers: Array<number> = []

  constructor() {
    this.owner = {}
    this.directory = [Bucket.empty(this.owner)]
  }

  /** Returns a copy for reading, which later writes to this index do not affect. It shares all buckets. */
  fork(): HashIndex {
    const fork = new HashIndex()
    fork.size = this.size
    fork.byteLength = this.byteLength
    fork.directory = this.directory.slice()
    fork.globalDepth = this.globalDepth
    fork.pages = this.pages.slice()
    // No bucket has the new token, so the next write to each one copies it.
    this.owner = {}
    return fork
  }

  /** All pages that the index keeps in memory. Tests use this to measure memory. */
  get keptPages(): ReadonlyArray<Page> {
    return this.pages.filter((page) => page !== undefined)
  }

  /** Gives the page a number, so that `set` can refer to it. */
  addPage(page: Page): void {
    page.number = this.freeNumbers.pop() ?? this.pages.length
    this.pages[page.number] = page
  }

  /** Removes a page to which no key points any more. */
  removePage(page: Page): void {
    this.pages[page.number] = undefined
    this.freeNumbers.push(page.number)
  }

  /**
   * Calls `found` with the location of the key's record, and returns its result. Returns `undefined` if the
   * key does not exist.
   */
  find<A>(key: KeyProbe, found: (page: Page, start: number) => A): A | undefined {
    const bucket = this.bucketOf(key)
    const at = bucket.find(key, this.pages)
    return at < 0 ? undefined : found(this.pageOf(bucket, at), bucket.startAt(at))
  }

  /**
   * Points the key to the record at `start` in `page`. Returns the location of its previous record, or
   * `undefined` if the key is new.
   */
  set(key: KeyProbe, page: Page, start: number): RecordLocation | undefined {
    const bucket = this.writableBucketOf(key)
    const at = bucket.find(key, this.pages)
    this.addLiveBytes(page, page.lengthOf(start))
    if (at < 0) {
      const insertAt = -1 - at
      bucket.insert(insertAt, key.hash, page.number, start)
      this.size += 1
      return undefined
    }
    const previous = this.release(bucket, at)
    bucket.move(at, page.number, start)
    return previous
  }

  /** Removes a key. Returns the location of its record, or `undefined` if the key did not exist. */
  delete(key: KeyProbe): RecordLocation | undefined {
    // Look first, so that deleting a missing key does not copy a shared bucket. The key must then be found
    // again, because `writableBucketOf` may split its bucket.
    if (this.bucketOf(key).find(key, this.pages) < 0) return undefined
    const bucket = this.writableBucketOf(key)
    const at = bucket.find(key, this.pages)
    const previous = this.release(bucket, at)
    bucket.remove(at)
    this.size -= 1
    return previous
  }

  /** All buckets, in the order of their hashes. */
  *buckets(): Generator<Bucket> {
    for (let slot = 0; slot < this.directory.length;) {
      const bucket = this.directory[slot]!
      yield bucket
      slot += this.slotCountOf(bucket)
    }
  }

  /** The page of a key's record. */
  pageOf(bucket: Bucket, at: number): Page {
    return this.pages[bucket.pageNumberAt(at)]!
  }

  /** Stops counting a key's current record as live, and returns its location. */
  private release(bucket: Bucket, at: number): RecordLocation {
    const page = this.pageOf(bucket, at)
    const start = bucket.startAt(at)
    this.addLiveBytes(page, -page.lengthOf(start))
    return { page, start }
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

  /** How many slots of the directory point to the bucket. */
  private slotCountOf(bucket: Bucket): number {
    return 1 << (this.globalDepth - bucket.localDepth)
  }

  /**
   * Returns the key's bucket, after making sure that it has space for another key, and that no fork shares
   * it.
   */
  private writableBucketOf(key: KeyProbe): Bucket {
    let bucket = this.bucketOf(key)
    while (bucket.isFull) {
      this.expand(bucket, key)
      bucket = this.bucketOf(key)
    }
    if (bucket.owner === this.owner) return bucket
    const copy = bucket.copyFor(this.owner)
    this.replace(bucket, key, [copy])
    return copy
  }

  /**
   * Takes one step towards making space in the key's bucket, which is full. More steps may be needed:
   * doubling the directory only makes a split possible, and a split can leave all keys in one half.
   */
  private expand(bucket: Bucket, key: KeyProbe): void {
    const hasSeveralSlots = bucket.localDepth < this.globalDepth
    const mayDoubleDirectory = this.size >= 2 * this.directory.length * minKeysPerSlot
    if (hasSeveralSlots) {
      this.replace(bucket, key, bucket.split(this.owner))
    } else if (mayDoubleDirectory) {
      this.directory = this.directory.flatMap((each) => [each, each])
      this.globalDepth += 1
    } else {
      this.replace(bucket, key, [bucket.grownFor(this.owner)])
    }
  }

  /** Divides the slots of the key's bucket evenly among `replacements`, in their order. */
  private replace(bucket: Bucket, key: KeyProbe, replacements: ReadonlyArray<Bucket>): void {
    const slotCount = this.slotCountOf(bucket)
    // A bucket's slots start at a multiple of their number, which is a power of two. The mask rounds down to
    // that multiple.
    const firstSlot = this.slotOf(key) & -slotCount
    const slotsEach = slotCount / replacements.length
    for (const [index, replacement] of replacements.entries()) {
      const start = firstSlot + index * slotsEach
      this.directory.fill(replacement, start, start + slotsEach)
    }
  }
}
