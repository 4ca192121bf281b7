/**
 * Stores the newest record of each key for `KvStore`. A _record_ is an entry in the form of bytes
 * (`RecordFormat`). Many records share one buffer, a `Page`, and `HashIndex` finds the page and offset of a
 * key's record. docs/decisions/key-value-store.md explains why entries are not objects.
 *
 * A write appends a new record, and leaves the old one behind, dead. The space is reclaimed as in a copying
 * garbage collector:
 *
 * 1. New records go to the _nursery_, which consists of the few newest pages. Many values are overwritten
 *    soon, so it would be wasteful to move records out of these pages.
 * 2. A page that leaves the nursery is _sealed_.
 * 3. As soon as a sealed page is _sparse_, which means less than half live, it is _evacuated_: its live
 *    records are copied to another page, the _to-space_. So the pages take at most about twice the size of
 *    the live records.
 * 4. An evacuated page is reused, unless it is _pinned_, because someone may have kept a view of its bytes.
 *    If a fork (a copy-on-write view of the heap, as for a snapshot) can still read the page, the reuse must
 *    wait.
 *
 * The chunks of a restored snapshot become pages without being copied.
 */
import { HashIndex, type RecordLocation } from "./HashIndex.ts"
import { reject } from "./Invalid.ts"
import { addToChecksum, KeyProbe } from "./KvKey.ts"
import { Page } from "./Page.ts"
import * as RecordFormat from "./RecordFormat.ts"

const pageBytes = 64 * 1024

/** The largest record that is written to a shared page. A larger one gets a page of its own. */
const maxSmallBytes = pageBytes / 8

/**
 * Whether a record is large and alone in its buffer. Such a buffer is never reused, so the record may be kept
 * without a copy.
 */
export const hasOwnPage = (record: Uint8Array | undefined): boolean =>
  record !== undefined && record.byteLength > maxSmallBytes && record.byteLength === record.buffer.byteLength

/** The number of pages in the nursery. */
const nurseryPages = 8

/** The most empty pages that each of `freeList` and `retired` keeps for reuse. */
const maxFreePages = 32

/**
 * Called for each put and deletion. `record` is `undefined` if the key was deleted, and `previous` is
 * `undefined` if the key is new. Both are views that are valid only during the call, unless {@link hasOwnPage}
 * is true for them.
 */
export type OnChange = (
  key: string,
  revision: number,
  record: Uint8Array | undefined,
  previous: Uint8Array | undefined
) => void

/** Called with each restored key that has a lease. */
type OnLeased = (key: string, lease: bigint) => void

export class RecordHeap {
  onChange: OnChange | undefined
  /** The checksum of the keys that `addChunk` has added. */
  restoredKeysChecksum = 0
  private readonly index = new HashIndex()
  private readonly probe = new KeyProbe()
  /**
   * Holds the key of a record that is being moved. `probe` cannot be used for that, because `put` still needs
   * it after `makeRoom`, which may evacuate a page.
   */
  private readonly evacuationProbe = new KeyProbe()
  /** The pages of the nursery, oldest first. */
  private readonly nursery: Array<Page> = []
  /** The last page of the nursery, to which new records are appended. */
  private allocationPage: Page | undefined
  /** Evacuated pages that can be reused at once. */
  private readonly freeList: Array<Page> = []
  /** Evacuated pages that cannot be reused yet, because a fork may still read their old records. */
  private readonly retired: Array<Page> = []
  private readonly forks = new ForkEpochs()
  /**
   * The page to which evacuated records are appended. This field is last, because `addEmptyPage` uses others.
   */
  private toSpace = this.addEmptyPage()

  /** The number of keys. */
  get size(): number {
    return this.index.size
  }

  /** Puts a copy of `value` under `key`. Returns whether the key is new. Throws if the key is invalid. */
  put(key: string, value: Uint8Array, revision: number, lease: bigint | null = null): boolean {
    const encodedKey = this.probe.loadText(key)
    // A probe loads an invalid key as an empty one.
    if (encodedKey.length === 0) throw new RangeError(`invalid key "${key}"`)
    const page = this.makeRoom(RecordFormat.headerBytes + encodedKey.length + value.byteLength)
    const start = page.write(encodedKey, value, revision, lease)
    const previous = this.index.set(encodedKey, page, start)
    if (previous !== undefined) page.makeNextVersion(start, previous.page, previous.start)
    this.onChange?.(key, revision, page.record(start), recordAt(previous))
    // This comes last, because it can free the page of the previous record, which the steps above read.
    this.evacuateIfSparse(previous?.page)
    return previous === undefined
  }

  /** Removes a key. Returns whether it existed. */
  delete(key: string, revision: number): boolean {
    const previous = this.index.delete(this.probe.loadText(key))
    if (previous === undefined) return false
    this.onChange?.(key, revision, undefined, recordAt(previous))
    this.evacuateIfSparse(previous.page)
    return true
  }

  /** The index of the current records. Every write changes it. */
  current(): HashIndex {
    return this.index
  }

  /** A copy-on-write view of the current records, which stays unchanged until `endFork`. */
  fork(): HashIndex {
    const fork = this.index.fork()
    this.forks.begin(fork)
    return fork
  }

  /** Allows the pages of a fork to be reused. The fork must not be read afterwards. */
  endFork(fork: HashIndex): void {
    this.forks.end(fork)
    // Retired pages that another fork can still read are left to the garbage collector, because that fork may
    // never end.
    for (const page of this.retired) if (!this.forks.mayRead(page)) keepForReuse(page, this.freeList)
    this.retired.length = 0
  }

  /**
   * Makes a page of the records in a chunk of a snapshot, beginning at the offset `start`. It stops after
   * `maxRecords`, or at a record that the chunk cuts off, and returns the offset at which it stopped. The
   * records are not copied, so `bytes` must not change afterwards. Throws a `SchemaError` if a key is empty
   * or already has a record.
   */
  addChunk(bytes: Uint8Array, start: number, maxRecords: number, onLeased: OnLeased): number {
    const page = Page.borrowed(bytes, start)
    this.index.addPage(page)
    const end = this.indexRecords(page, start, maxRecords, onLeased)
    page.endAt(end)
    this.seal(page)
    return end
  }

  /**
   * Checks and indexes the records of a chunk, and returns their end. All work for a record is deliberately
   * in this one loop. If the callers had loops over the records too, V8 would compile this code into each of
   * them. That would slow down the start of a node with many keys.
   */
  private indexRecords(page: Page, start: number, maxRecords: number, onLeased: OnLeased): number {
    const { bytes, view } = page
    let at = start
    for (let left = maxRecords; left > 0 && RecordFormat.isComplete(view, at); left--) {
      const lease = RecordFormat.leaseOf(view, at)
      if (RecordFormat.keyLengthOf(view, at) === 0) reject("a key must not be empty")
      if (lease !== null) onLeased(RecordFormat.keyOf(bytes, view, at), lease)
      const key = page.probeAt(at, this.probe)
      this.restoredKeysChecksum = addToChecksum(this.restoredKeysChecksum, key)
      const duplicate = this.index.set(key, page, at)
      if (duplicate !== undefined)
        reject(`the key ${JSON.stringify(RecordFormat.keyOf(bytes, view, at))} has two records`)
      at += page.lengthOf(at)
    }
    return at
  }

  /** Called with the page of the record that a write has replaced or deleted, if there was such a record. */
  private evacuateIfSparse(page: Page | undefined): void {
    if (page?.isSealed === true && page.isSparse) this.evacuate(page)
  }

  /** Returns a page with room for a new record of this size. */
  private makeRoom(bytes: number): Page {
    if (bytes > maxSmallBytes) return this.addLargeObjectPage(bytes)
    if (this.allocationPage?.hasCapacityFor(bytes) === true) return this.allocationPage
    if (this.nursery.length === nurseryPages) {
      // Sealing may free the oldest page, which `addEmptyPage` can then reuse.
      const oldest = this.nursery.shift()!
      this.seal(oldest)
    }
    const page = this.addEmptyPage()
    this.nursery.push(page)
    this.allocationPage = page
    return page
  }

  private addEmptyPage(): Page {
    return this.register(this.freeList.pop() ?? new Page(new Uint8Array(pageBytes)))
  }

  /**
   * A page for a single large record. It is pinned because the journal of recent changes keeps a view of such
   * a record instead of a copy.
   */
  private addLargeObjectPage(bytes: number): Page {
    const page = this.register(new Page(new Uint8Array(bytes)))
    page.isSealed = true
    page.isPinned = true
    return page
  }

  private register(page: Page): Page {
    this.index.addPage(page)
    return page.reset(this.forks.epoch)
  }

  /** Marks a page as finished. From now on, it is evacuated as soon as it is sparse. */
  private seal(page: Page): void {
    page.isSealed = true
    if (page.isSparse) this.evacuate(page)
  }

  /** Moves the live records out of a page, and removes it from the heap. */
  private evacuate(page: Page): void {
    if (page.liveBytes > 0) for (const start of page.starts()) this.evacuateRecord(page, start)
    this.index.removePage(page)
    if (!page.isPinned) keepForReuse(page, this.forks.mayRead(page) ? this.retired : this.freeList)
  }

  /** Moves a record to the to-space if it is live, that is, if the index still points to it. */
  private evacuateRecord(page: Page, start: number): void {
    const isLive = this.index.find(
      page.probeAt(start, this.evacuationProbe),
      (indexedPage, indexedStart) => indexedPage === page && indexedStart === start
    )
    if (isLive !== true) return
    const record = page.record(start)
    // This can evacuate another page, which overwrites `evacuationProbe`. So the key is loaded again
    // afterwards.
    const toSpace = this.makeRoomInToSpace(record.byteLength)
    const key = page.probeAt(start, this.evacuationProbe)
    const newStart = toSpace.append(record)
    this.index.set(key, toSpace, newStart)
  }

  /** Returns a page with room for an evacuated record of this size. */
  private makeRoomInToSpace(bytes: number): Page {
    if (bytes > maxSmallBytes) return this.addLargeObjectPage(bytes)
    if (!this.toSpace.hasCapacityFor(bytes)) {
      // Replace the to-space before sealing it, because sealing may move its own records to the new one.
      const full = this.toSpace
      this.toSpace = this.addEmptyPage()
      this.seal(full)
    }
    return this.toSpace
  }
}

/**
 * Tracks which pages the forks may still read. As in epoch-based reclamation, each page notes the epoch in
 * which it was put to use, and each fork begins a new epoch. A fork can therefore refer only to pages of
 * earlier epochs.
 */
class ForkEpochs {
  /** The current epoch, which is the number of forks taken so far. */
  epoch = 0
  /** The epoch that each fork began. The map is weak, so that it does not keep abandoned forks in memory. */
  private readonly epochByFork = new WeakMap<HashIndex, number>()
  /** The epochs of the forks that have not ended, in ascending order. */
  private readonly liveEpochs = new Set<number>()
  /** The last of `liveEpochs`, if there is any. */
  private newestLiveEpoch: number | undefined

  begin(fork: HashIndex): void {
    this.epoch += 1
    this.epochByFork.set(fork, this.epoch)
    this.liveEpochs.add(this.epoch)
    this.newestLiveEpoch = this.epoch
  }

  end(fork: HashIndex): void {
    const epoch = this.epochByFork.get(fork)
    if (epoch !== undefined) this.liveEpochs.delete(epoch)
    this.newestLiveEpoch = Array.from(this.liveEpochs).at(-1)
  }

  /** Whether a fork that has not ended can contain a record of this page. */
  mayRead(page: Page): boolean {
    return this.newestLiveEpoch !== undefined && page.epoch < this.newestLiveEpoch
  }
}

const recordAt = (location: RecordLocation | undefined): Uint8Array | undefined =>
  location?.page.record(location.start)

const keepForReuse = (page: Page, pages: Array<Page>): void => {
  if (pages.length < maxFreePages) pages.push(page)
}
