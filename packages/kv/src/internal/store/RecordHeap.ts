/**
 * The newest record of each key, in shared pages (docs/decisions/0053-key-value-records.md). `HashIndex` finds a key's record.
 *
 * It works like a copying garbage collector. New records go to the newest page of the nursery. Many values are overwritten soon, so a page
 * is checked only after a few later ones are full: if less than half of it is used, its records move to another page. The same happens
 * whenever a later page gets less than half used. So pages take at most about twice the size of their records.
 *
 * An empty page is reused, unless a fork for a snapshot, or a caller that has read a value, may still use its bytes. The pieces of a
 * restored snapshot become pages without a copy.
 */
import { HashIndex, type Position } from "./HashIndex.ts"
import { reject } from "./Invalid.ts"
import { KeyProbe } from "./KvKey.ts"
import { Page } from "./Page.ts"
import * as RecordFormat from "./RecordFormat.ts"

const pageBytes = 64 * 1024

/** A longer record has a page of its own. */
const maxSharedBytes = pageBytes / 8

/** The number of pages in the nursery. */
const nurseryPages = 8

/** The number of empty pages that are kept for reuse. */
const maxSparePages = 32

/**
 * Called with each change. `record` is `undefined` if the key was deleted, and `previous` if it is new. They are views, for use during the call.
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
  private readonly moving = new KeyProbe()
  /** The oldest page first. New records go to the last one. */
  private nursery: ReadonlyArray<Page> = []
  private filling: Page | undefined
  /** Empty pages that can be reused. */
  private readonly spare: Array<Page> = []
  /** Empty pages. A fork can still contain their old records. */
  private readonly known: Array<Page> = []
  /** The number of forks so far. */
  private forks = 0
  /** The number of each fork. Weak, so that it does not keep unused forks in memory. */
  private readonly numbers = new WeakMap<HashIndex, number>()
  /** The numbers of forks that have not ended. */
  private readonly live = new Set<number>()
  /** The largest number in `live`; 0 if there is none. No fork contains records of pages that were started after it. */
  private newestFork = 0
  /** The page for records that have to move. */
  private evacuationPage = this.emptyPage()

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
    if (previous !== undefined) page.follow(start, previous.page, previous.start)
    this.onChange?.(key, revision, page.record(start), recordAt(previous))
    this.drop(previous?.page)
    return previous === undefined
  }

  /** Removes a key. Returns whether it existed. */
  delete(key: string, revision: number): boolean {
    const previous = this.index.delete(this.probe.ofText(key))
    if (previous === undefined) return false
    this.onChange?.(key, revision, undefined, recordAt(previous))
    this.drop(previous.page)
    return true
  }

  /** The current state. The next write changes it. */
  current(): HashIndex {
    return this.index
  }

  /** A copy of the current state, which does not change until `endFork`. */
  fork(): HashIndex {
    const fork = this.index.fork()
    this.forks += 1
    this.newestFork = this.forks
    this.numbers.set(fork, this.forks)
    this.live.add(this.forks)
    return fork
  }

  /** The fork is no longer used, so its memory can be reused. */
  endFork(fork: HashIndex): void {
    this.live.delete(this.numbers.get(fork) ?? 0)
    this.newestFork = 0
    // They are in ascending order.
    for (const number of this.live) this.newestFork = number
    // Pages of other forks are left to the garbage collector, because those forks may never end.
    for (const page of this.known.splice(0)) if (!this.isKnown(page)) keep(page, this.spare)
  }

  /**
   * Adds the complete records from `start`, at most `maxRecords`, without a copy. Returns their end. The bytes must not change after that.
   * Throws a `SchemaError` if a key is invalid or exists.
   */
  addPiece(bytes: Uint8Array, start: number, maxRecords: number, onLeased: OnLeased): number {
    const page = Page.borrowed(bytes, start)
    this.index.addPage(page)
    const end = this.indexRecords(page, start, maxRecords, onLeased)
    page.endAt(end)
    this.close(page)
    return end
  }

  /**
   * Finds, checks and indexes the records in one loop. If its callers had loops over the records too, V8 would compile this code into each of
   * them. That cost a node with 100,000 keys about 7 % of the CPU time of its start.
   */
  private indexRecords(page: Page, start: number, maxRecords: number, onLeased: OnLeased): number {
    const { bytes, view } = page
    let end = start
    for (let left = maxRecords; left > 0 && RecordFormat.isComplete(view, end); left--) {
      const lease = RecordFormat.leaseOf(view, end)
      if (RecordFormat.keyLengthOf(view, end) === 0) reject("a key must not be empty")
      if (lease !== null) onLeased(RecordFormat.keyOf(bytes, view, end), lease)
      if (this.index.set(page.seekKeyOf(end, this.probe), page, end) !== undefined)
        reject(`the key ${JSON.stringify(RecordFormat.keyOf(bytes, view, end))} has two records`)
      end += page.lengthOf(end)
    }
    return end
  }

  /** A record of this page, if there is one, is no longer used. */
  private drop(page: Page | undefined): void {
    if (page?.isClosed === true && page.isSparse) this.evacuate(page)
  }

  private pageFor(bytes: number): Page {
    if (bytes > maxSharedBytes) return this.pageOfItsOwn(bytes)
    if (this.filling?.hasRoomFor(bytes) === true) return this.filling
    const [oldest, ...others] = this.nursery
    const isFull = oldest !== undefined && this.nursery.length === nurseryPages
    if (isFull) this.close(oldest)
    const page = this.emptyPage()
    this.nursery = [...(isFull ? others : this.nursery), page]
    this.filling = page
    return page
  }

  private emptyPage(): Page {
    return this.begin(this.spare.pop() ?? new Page(new Uint8Array(pageBytes)))
  }

  /** A page for a single large record. */
  private pageOfItsOwn(bytes: number): Page {
    const page = this.begin(new Page(new Uint8Array(bytes)))
    page.isClosed = true
    return page
  }

  private begin(page: Page): Page {
    this.index.addPage(page)
    return page.begin(this.forks)
  }

  /** A page gets no more records. */
  private close(page: Page): void {
    page.isClosed = true
    if (page.isSparse) this.evacuate(page)
  }

  private evacuate(page: Page): void {
    if (page.liveBytes > 0) for (const start of page.starts()) this.evacuateRecord(page, start)
    this.index.removePage(page)
    if (!page.isShown) keep(page, this.isKnown(page) ? this.known : this.spare)
  }

  /** Whether a fork that has not ended can contain a record of this page. */
  private isKnown(page: Page): boolean {
    return page.forks < this.newestFork
  }

  /** Moves a record to another page, if it is used. */
  private evacuateRecord(page: Page, start: number): void {
    const lives = this.index.find(
      page.seekKeyOf(start, this.moving),
      (itsPage, itsStart) => itsPage === page && itsStart === start
    )
    if (lives !== true) return
    const record = page.record(start)
    // This may move other records, so the key is looked up again afterwards.
    const toSpace = this.evacuationPageFor(record.byteLength)
    this.index.set(page.seekKeyOf(start, this.moving), toSpace, toSpace.adopt(record))
  }

  private evacuationPageFor(bytes: number): Page {
    if (bytes > maxSharedBytes) return this.pageOfItsOwn(bytes)
    if (!this.evacuationPage.hasRoomFor(bytes)) {
      const full = this.evacuationPage
      this.evacuationPage = this.emptyPage()
      this.close(full)
    }
    return this.evacuationPage
  }
}

const recordAt = (position: Position | undefined): Uint8Array | undefined =>
  position?.page.record(position.start)

const keep = (page: Page, pages: Array<Page>): void => {
  if (page.bytes.byteLength === pageBytes && pages.length < maxSparePages) pages.push(page)
}
