/**
 * The recent changes of a node, for watches and for reads at an older revision.
 *
 * Each change is stored with the new record and the one that it replaced, so it needs nothing else of the
 * store. The changes are in pages. At the limit the oldest page is reused. The journal is neither replicated
 * nor part of snapshots.
 *
 * Large records are shared with the store instead of copied. They count against the limit like copies,
 * because the journal keeps them in memory after the store has dropped them.
 */
import { bisect, type ByteRange, type Change, JournalPage } from "./JournalPage.ts"
import * as RecordFormat from "./RecordFormat.ts"
import { hasOwnPage } from "./RecordHeap.ts"

/** Pages are allocated as they are needed. A small journal has smaller ones. */
const maxPageBytes = 64 * 1024
const minPages = 128

/** A page is dropped as a whole, so it stops sharing records when they have the size of this many pages. */
const maxSharedPages = 4

/**
 * A page that begins with a shared change has this part of the usual size, as it may get nothing but keys.
 */
const sharingPagePart = 1 / 8

/** In more changes of a complete page than this, a key is found faster by sorting them once. */
const maxCompared = 8

/**
 * The replaced records of one revision take at most this part of the limit, so that they do not push out its
 * own changes.
 */
const previousPart = 1 / 2

export class Journal {
  /** All changes after this revision are here. */
  oldest: number
  /** The number of the next change. Changes have consecutive numbers. */
  end = 0
  /** The size of all pages and shared records so far, including those that were dropped. */
  writtenBytes = 0
  private readonly maxBytes: number
  private readonly pageBytes: number
  private pages: Array<JournalPage> = []
  private bytes = 0
  /** The last revision with a change whose previous record is missing. */
  private incomplete = 0
  private revision: number
  /**
   * The first revision, and the index after which the log has continued there. No write has a revision
   * between them.
   */
  private readonly beginning: number
  private readonly beginningIndex: number
  /** The size of the previous records of this revision. */
  private previousBytes = 0

  /**
   * Begins after `revision`, the last one of a state that was restored from a snapshot at `index` of the log.
   */
  constructor(maxBytes: number, revision: number, index: number = revision) {
    this.maxBytes = maxBytes
    this.pageBytes = Math.min(maxPageBytes, Math.floor(maxBytes / minPages))
    this.beginning = revision
    this.beginningIndex = index
    this.oldest = revision
    this.revision = revision
  }

  /** The number of the oldest change. */
  get first(): number {
    return this.pages[0]?.first ?? this.end
  }

  /** The first revision whose state can be restored from the changes. */
  get oldestState(): number {
    return Math.max(this.oldest, this.incomplete)
  }

  /** Whether all changes after this revision are here. */
  reaches(revision: number): boolean {
    return revision >= this.oldest && !this.isLost(revision)
  }

  /**
   * After the restore of a backup, clients can know revisions of the lost cluster. There were other changes
   * before them, and none of this cluster has such a revision (`storage-file/admin/Restore`).
   */
  isLost(revision: number): boolean {
    return revision > this.beginning && revision < this.beginningIndex
  }

  /**
   * Adds a change of a key: its record, `undefined` if it was deleted, and the one before, `undefined` if the
   * key is new.
   */
  add(revision: number, record: Uint8Array | undefined, previous: Uint8Array | undefined): void {
    if (revision > this.revision) {
      this.revision = revision
      this.previousBytes = 0
    }
    this.previousBytes += previous?.byteLength ?? 0
    const isComplete = this.previousBytes <= this.maxBytes * previousPart
    if (!isComplete) this.incomplete = revision
    this.write(record ?? RecordFormat.deletionOf(previous!, revision), isComplete ? previous : undefined)
    this.end += 1
  }

  private write(record: Uint8Array, previous: Uint8Array | undefined): void {
    const bytes = record.byteLength + (previous?.byteLength ?? 0)
    const isShared = hasOwnPage(record) || hasOwnPage(previous)
    const page = isShared
      ? this.pageFor(RecordFormat.headOf(record).byteLength, bytes)
      : this.pageFor(bytes, 0)
    if (page === undefined) this.oldest = this.revision
    else if (isShared) page.share(retain(record), previous && retain(previous))
    else page.add(record, previous)
  }

  /** A page with space for a change; `undefined` if the change is larger than the limit. */
  private pageFor(copiedBytes: number, sharedBytes: number): JournalPage | undefined {
    const last = this.pages.at(-1)
    if (last?.hasCapacityFor(copiedBytes) !== true) return this.addPage(copiedBytes, sharedBytes)
    if (sharedBytes === 0) return last
    if (last.sharedBytes + sharedBytes > maxSharedPages * this.pageBytes)
      return this.addPage(copiedBytes, sharedBytes)
    // The last page is too small a part of the limit to be dropped here.
    this.makeSpace(sharedBytes)
    this.bytes += sharedBytes
    return last
  }

  private addPage(copiedBytes: number, sharedBytes: number): JournalPage | undefined {
    const usualBytes = sharedBytes === 0 ? this.pageBytes : Math.floor(this.pageBytes * sharingPagePart)
    const pageBytes = Math.max(copiedBytes, usualBytes)
    const dropped = this.makeSpace(pageBytes + sharedBytes)
    if (pageBytes + sharedBytes > this.maxBytes) return undefined
    const page = dropped?.bytes.byteLength === pageBytes ? dropped : new JournalPage(pageBytes)
    this.pages.push(page.begin(this.end))
    this.bytes += pageBytes + sharedBytes
    return page
  }

  /** Drops the oldest pages until these bytes fit, and returns the last one that it has dropped. */
  private makeSpace(bytes: number): JournalPage | undefined {
    this.writtenBytes += bytes
    let page: JournalPage | undefined
    while (this.pages.length > 0 && this.bytes + bytes > this.maxBytes) {
      page = this.pages.shift()!
      this.bytes -= page.bytes.byteLength + page.sharedBytes
      this.oldest = page.revisionAt(page.size - 1)
    }
    return page
  }

  /** The number of the first change after a revision, which must not be before `oldest`. */
  after(revision: number): number {
    const { end, first } = this
    return first + bisect(end - first, (at) => this.revisionAt(first + at) > revision)
  }

  /** Whether the change with this number is here, and all others of its revision. */
  has(number: number): boolean {
    return number >= this.first && number < this.end && this.revisionAt(number) > this.oldest
  }

  revisionAt(number: number): number {
    const page = this.pageOf(number)
    return page.revisionAt(number - page.first)
  }

  isLastOfRevision(number: number): boolean {
    return number + 1 === this.end || this.revisionAt(number + 1) > this.revisionAt(number)
  }

  keyAt(number: number): string {
    const page = this.pageOf(number)
    return page.keyAt(number - page.first)
  }

  changeAt(number: number): Change {
    const page = this.pageOf(number)
    return page.changeAt(number - page.first)
  }

  /** The first change of a key in the range, from `from` to before `to`; `to` if there is none. */
  find(range: ByteRange, from: number, to: number): number {
    for (let number = from; number < to;) {
      const page = this.pageOf(number)
      const [start, end] = [number - page.first, Math.min(to - page.first, page.size)]
      // In a range with many changes the next one is near, and the sorted page would list them all.
      const near = page === this.pages.at(-1) ? end : Math.min(end, start + maxCompared)
      let found = page.find(range, start, near)
      if (found === near && near < end) found = page.findSorted(range, near, end)
      if (found < end) return page.first + found
      number = page.first + end
    }
    return to
  }

  /**
   * The numbers of all changes in the range after a revision. It sorts no pages, which would take too long
   * for one time slice.
   */
  findAll(range: ByteRange, revision: number): ReadonlyArray<number> {
    const found: Array<number> = []
    for (let number = this.after(revision); number < this.end;) {
      const page = this.pageOf(number)
      for (let at = number - page.first; at < page.size; at++)
        if (page.isWithin(range, at)) found.push(page.first + at)
      number = page.first + page.size
    }
    return found
  }

  private pageOf(number: number): JournalPage {
    const { pages } = this
    const last = pages.at(-1)!
    return number >= last.first ? last : pages[bisect(pages.length, (at) => pages[at]!.first > number) - 1]!
  }
}

/** A view of a larger buffer is copied: the store may reuse that buffer, and the limit would not count it. */
const retain = (record: Uint8Array): Uint8Array => (hasOwnPage(record) ? record : new Uint8Array(record))
