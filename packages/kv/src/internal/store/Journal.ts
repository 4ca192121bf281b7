/**
 * The recent changes of a node, for watches and for reads at an older revision.
 *
 * Each change is stored with the new record and the one that it replaced, so it needs nothing else of the store. The changes are in pages. At
 * the limit the oldest page is reused. The journal is neither replicated nor part of snapshots.
 */
import { type ByteRange, type Change, Page } from "./JournalPage.ts"
import * as RecordFormat from "./RecordFormat.ts"

/** The number of pages, unless large changes need larger ones. With the number of changes in a page, it limits how long a search takes. */
const maxPages = 128

/** In more changes of a complete page than this, a key is found faster by sorting them once. */
const maxCompared = 8

/** The replaced records of one revision take at most this part of the limit, and at most so many bytes, so that a client can receive them at once. */
const previousPart = 1 / 4
const maxPreviousBytes = 4 * 1024 * 1024

export class Journal {
  /** All changes after this revision are here. */
  oldest: number
  /** The number of the next change. Changes have consecutive numbers. */
  end = 0
  private readonly maxBytes: number
  private pages: Array<Page> = []
  private bytes = 0
  /** The last revision with a change whose previous record is missing. */
  private incomplete = 0
  private revision: number
  /** The first revision, and the index after which the log has continued there. No write has a revision between them. */
  private readonly beginning: number
  private readonly beginningIndex: number
  /** The size of the previous records of this revision. */
  private previousBytes = 0

  /** Begins after `revision`, the last one of a state that was restored from a snapshot at `index` of the log. */
  constructor(maxBytes: number, revision: number, index: number = revision) {
    this.maxBytes = maxBytes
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

  /**
   * Whether all changes after this revision are here. After the restore of a backup, clients can know revisions of the lost cluster. There were
   * other changes before them, and none of this cluster has such a revision (`storage-file/admin/Restore`).
   */
  reaches(revision: number): boolean {
    const isLost = revision > this.beginning && revision < this.beginningIndex
    return revision >= this.oldest && !isLost
  }

  /** Adds a change of a key: its record, `undefined` if it was deleted, and the one before, `undefined` if the key is new. */
  add(revision: number, record: Uint8Array | undefined, previous: Uint8Array | undefined): void {
    if (revision > this.revision) {
      this.revision = revision
      this.previousBytes = 0
    }
    this.previousBytes += previous?.byteLength ?? 0
    const isComplete = this.previousBytes <= Math.min(this.maxBytes * previousPart, maxPreviousBytes)
    if (!isComplete) this.incomplete = revision
    this.write(record ?? RecordFormat.deletionOf(previous!, revision), isComplete ? previous : undefined)
    this.end += 1
  }

  private write(record: Uint8Array, previous: Uint8Array | undefined): void {
    const page = this.pageFor(record.byteLength + (previous?.byteLength ?? 0))
    if (page === undefined) this.oldest = this.revision
    else page.add(record, previous)
  }

  /** A page with room for a change; `undefined` if the change is larger than the limit. */
  private pageFor(bytes: number): Page | undefined {
    const last = this.pages.at(-1)
    if (last?.hasRoomFor(bytes) === true) return last
    const pageBytes = Math.max(bytes, Math.floor(this.maxBytes / maxPages))
    let dropped: Page | undefined
    while (this.pages.length > 0 && this.bytes + pageBytes > this.maxBytes) dropped = this.dropOldest()
    if (pageBytes > this.maxBytes) return undefined
    const page = dropped?.bytes.byteLength === pageBytes ? dropped : new Page(pageBytes)
    this.pages.push(page.begin(this.end))
    this.bytes += pageBytes
    return page
  }

  private dropOldest(): Page {
    const page = this.pages.shift()!
    this.bytes -= page.bytes.byteLength
    this.oldest = page.revisionAt(page.size - 1)
    return page
  }

  /** The number of the first change after a revision, which must not be before `oldest`. */
  after(revision: number): number {
    const page = this.pages.find((page) => page.revisionAt(page.size - 1) > revision)
    if (page === undefined) return this.end
    let at = 0
    while (page.revisionAt(at) <= revision) at++
    return page.first + at
  }

  /** Whether the change with this number is here, and all others of its revision. */
  has(number: number): boolean {
    return number >= this.first && number < this.end && this.revisionAt(number) > this.oldest
  }

  revisionAt(number: number): number {
    const page = this.pageOf(number)
    return page.revisionAt(number - page.first)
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
      const isLong = end - start > maxCompared && page !== this.pages.at(-1)
      const found = isLong ? page.findSorted(range, start, end) : page.find(range, start, end)
      if (found < end) return page.first + found
      number = page.first + end
    }
    return to
  }

  private pageOf(number: number): Page {
    return this.pages.findLast((page) => page.first <= number)!
  }
}
