/**
 * The newest record of each key, in shared pages (docs/decisions/key-value-store.md). `HashIndex` finds a
 * key's record.
 *
 * It works like a copying garbage collector. New records go to the newest page of the nursery. Many values
 * are overwritten soon, so a page is checked only after a few later ones are full: if less than half of it is
 * used, its records move to another page. The same happens whenever a later page gets less than half used. So
 * pages take at most about twice the size of their records.
 *
 * An empty page is reused, unless a fork for a snapshot, or a caller that has read a value, may still use its
 * bytes. The chunks of a restored snapshot become pages without a copy.
 */
import { HashIndex, type Position } from "./HashIndex.ts"
import { reject } from "./Invalid.ts"
import { KeyProbe } from "./KvKey.ts"
import { Page } from "./Page.ts"
import * as RecordFormat from "./RecordFormat.ts"

const pageBytes = 64 * 1024

/** A longer record has a page of its own. */
const maxSmallBytes = pageBytes / 8

/** Whether a record is alone in its buffer. Such a record never changes, so it may be kept without a copy. */
export const hasOwnPage = (record: Uint8Array | undefined): boolean =>
  record !== undefined && record.byteLength > maxSmallBytes && record.byteLength === record.buffer.byteLength

/** The number of pages in the nursery. */
const nurseryPages = 8

/** The number of empty pages that are kept for reuse. */
const maxFreePages = 32

/**
 * Called with each change. `record` is `undefined` if the key was deleted, and `previous` if it is new. They
 * are views, for use during the call, unless {@link hasOwnPage}.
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
  private readonly index = new HashIndex()
  private readonly probe = new KeyProbe()
  /** The key of a record that moves, which can happen during a lookup with `probe`. */
  private readonly evacuationProbe = new KeyProbe()
  /** The oldest page first. New records go to the last one. */
  private nursery: ReadonlyArray<Page> = []
  private allocationPage: Page | undefined
  /** Empty pages that can be reused. */
  private readonly freeList: Array<Page> = []
  /** Empty pages. A fork can still contain their old records. */
  private readonly retired: Array<Page> = []
  /** The number of forks so far, as in epoch-based reclamation. */
  private epoch = 0
  /** The epoch of each fork. Weak, so that it does not keep unused forks in memory. */
  private readonly epochs = new WeakMap<HashIndex, number>()
  /** The epochs of forks that have not ended. */
  private readonly liveEpochs = new Set<number>()
  /**
   * The largest in `liveEpochs`; 0 if there is none. No fork contains records of pages that were started
   * after it.
   */
  private newestEpoch = 0
  /** The page for records that have to move. */
  private toSpace = this.emptyPage()

  /** The number of keys. */
  get size(): number {
    return this.index.size
  }

  /** Puts a copy of `value` under `key`. Returns whether the key is new. */
  put(key: string, value: Uint8Array, revision: number, lease: bigint | null = null): boolean {
    const sought = this.probe.ofText(key)
    if (sought.length === 0) throw new RangeError(`invalid key "${key}"`)
    const page = this.pageFor(RecordFormat.headerBytes + sought.length + value.byteLength)
    const start = page.write(sought, value, revision, lease)
    const previous = this.index.set(sought, page, start)
    if (previous !== undefined) page.succeed(start, previous.page, previous.start)
    this.onChange?.(key, revision, page.record(start), recordAt(previous))
    this.release(previous?.page)
    return previous === undefined
  }

  /** Removes a key. Returns whether it existed. */
  delete(key: string, revision: number): boolean {
    const previous = this.index.delete(this.probe.ofText(key))
    if (previous === undefined) return false
    this.onChange?.(key, revision, undefined, recordAt(previous))
    this.release(previous.page)
    return true
  }

  /** The current state. The next write changes it. */
  current(): HashIndex {
    return this.index
  }

  /** A copy of the current state, which does not change until `endFork`. */
  fork(): HashIndex {
    const fork = this.index.fork()
    this.epoch += 1
    this.newestEpoch = this.epoch
    this.epochs.set(fork, this.epoch)
    this.liveEpochs.add(this.epoch)
    return fork
  }

  /** The fork is no longer used, so its memory can be reused. */
  endFork(fork: HashIndex): void {
    this.liveEpochs.delete(this.epochs.get(fork) ?? 0)
    this.newestEpoch = 0
    // They are in ascending order.
    for (const number of this.liveEpochs) this.newestEpoch = number
    // Pages of other forks are left to the garbage collector, because those forks may never end.
    for (const page of this.retired.splice(0)) if (!this.isInFork(page)) recycle(page, this.freeList)
  }

  /**
   * Adds the complete records from `start`, at most `maxRecords`, without a copy. Returns their end. The
   * bytes must not change after that. Throws a `SchemaError` if a key is invalid or exists.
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
   * Finds, checks and indexes the records in one loop. If its callers had loops over the records too, V8
   * would compile this code into each of them. That cost a node with 100,000 keys about 7 % of the CPU time
   * of its start.
   */
  private indexRecords(page: Page, start: number, maxRecords: number, onLeased: OnLeased): number {
    const { bytes, view } = page
    let end = start
    for (let left = maxRecords; left > 0 && RecordFormat.isComplete(view, end); left--) {
      const lease = RecordFormat.leaseOf(view, end)
      if (RecordFormat.keyLengthOf(view, end) === 0) reject("a key must not be empty")
      if (lease !== null) onLeased(RecordFormat.keyOf(bytes, view, end), lease)
      if (this.index.set(page.probeAt(end, this.probe), page, end) !== undefined)
        reject(`the key ${JSON.stringify(RecordFormat.keyOf(bytes, view, end))} has two records`)
      end += page.lengthOf(end)
    }
    return end
  }

  /** A record of this page, if there is one, is no longer used. */
  private release(page: Page | undefined): void {
    if (page?.isSealed === true && page.isSparse) this.evacuate(page)
  }

  private pageFor(bytes: number): Page {
    if (bytes > maxSmallBytes) return this.largeObjectPage(bytes)
    if (this.allocationPage?.hasCapacityFor(bytes) === true) return this.allocationPage
    const [oldest, ...others] = this.nursery
    const isFull = oldest !== undefined && this.nursery.length === nurseryPages
    if (isFull) this.seal(oldest)
    const page = this.emptyPage()
    this.nursery = [...(isFull ? others : this.nursery), page]
    this.allocationPage = page
    return page
  }

  private emptyPage(): Page {
    return this.register(this.freeList.pop() ?? new Page(new Uint8Array(pageBytes)))
  }

  /** A page for a single large record. It is pinned because the journal keeps a view of it. */
  private largeObjectPage(bytes: number): Page {
    const page = this.register(new Page(new Uint8Array(bytes)))
    page.isSealed = true
    page.isPinned = true
    return page
  }

  private register(page: Page): Page {
    this.index.addPage(page)
    return page.reset(this.epoch)
  }

  /** A page gets no more records. */
  private seal(page: Page): void {
    page.isSealed = true
    if (page.isSparse) this.evacuate(page)
  }

  private evacuate(page: Page): void {
    if (page.liveBytes > 0) for (const start of page.starts()) this.evacuateRecord(page, start)
    this.index.removePage(page)
    if (!page.isPinned) recycle(page, this.isInFork(page) ? this.retired : this.freeList)
  }

  /** Whether a fork that has not ended can contain a record of this page. */
  private isInFork(page: Page): boolean {
    return page.epoch < this.newestEpoch
  }

  /** Moves a record to another page, if it is used. */
  private evacuateRecord(page: Page, start: number): void {
    const isLive = this.index.find(
      page.probeAt(start, this.evacuationProbe),
      (itsPage, itsStart) => itsPage === page && itsStart === start
    )
    if (isLive !== true) return
    const record = page.record(start)
    // This may move other records, so the key is looked up again afterwards.
    const toSpace = this.toSpaceFor(record.byteLength)
    this.index.set(page.probeAt(start, this.evacuationProbe), toSpace, toSpace.append(record))
  }

  private toSpaceFor(bytes: number): Page {
    if (bytes > maxSmallBytes) return this.largeObjectPage(bytes)
    if (!this.toSpace.hasCapacityFor(bytes)) {
      const full = this.toSpace
      this.toSpace = this.emptyPage()
      this.seal(full)
    }
    return this.toSpace
  }
}

const recordAt = (position: Position | undefined): Uint8Array | undefined =>
  position?.page.record(position.start)

const recycle = (page: Page, pages: Array<Page>): void => {
  if (pages.length < maxFreePages) pages.push(page)
}
