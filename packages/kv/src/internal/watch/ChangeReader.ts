/**
 * Reads the changes to a range from the journal, one revision at a time, for one `Watch`. The _journal_ is
 * the node's limited history of recent changes, in which the changes have consecutive _numbers_.
 *
 * A reader finds its changes in two ways. Usually it is told about the first change of each revision when it
 * happens, and _notes_ its number. But it keeps only a few notes, so that a slow client costs as little
 * memory as a fast one. It must _search_ the journal for any changes beyond those, and for changes from
 * before it was created.
 *
 * So the unread changes are in up to four places, which `read` takes in this order:
 *
 * 1. The rest of a revision that was read in part, from `restOfRevision` on.
 * 2. The part of the journal from `searchFrom` to `searchTo`.
 * 3. The revisions in `noted`.
 * 4. The journal from `firstUnnoted` to its end.
 */
import type { Journal } from "../store/Journal.ts"
import { ByteRange, type Change } from "../store/JournalPage.ts"
import type { Bounds } from "../store/KeyRange.ts"

/** The most revisions that a reader keeps notes for. */
const maxNoted = 8

/**
 * The most pages of the journal that one call of `read` searches for the next match, so that the call stays
 * short.
 */
const maxSearchedPages = 8

/** A revision whose changes exceed this size is read in parts, so that the items of the stream stay small. */
const maxPartBytes = 1024 * 1024

/**
 * Why `read` has returned no changes:
 *
 * - "None": all changes so far have been read.
 * - "Searching": the search has found nothing yet, and the next call continues it.
 * - "Compacted": the journal does not have the changes that come next.
 */
export type NoChanges = "None" | "Searching" | "Compacted"

/** The changes of one revision to the range. If `hasMore` is set, the next read continues this revision. */
export interface ChangesAt {
  readonly revision: number
  readonly changes: ReadonlyArray<Change>
  readonly hasMore: boolean
}

export class ChangeReader {
  /**
   * All changes to the range up to this revision have been read. `Watch` also advances it, when it tells the
   * client that nothing has changed.
   */
  revision: number
  private readonly range: ByteRange
  private readonly journal: Journal
  /** Whether the journal lacked changes after `revision` when the reader was created. */
  private isCompacted: boolean
  /**
   * The changes with the numbers from `searchFrom` up to but excluding `searchTo` have yet to be searched.
   */
  private searchFrom: number
  private searchTo: number
  /** For each noted revision that is still unread, the number of its first change to the range. */
  private readonly noted: Array<number> = []
  /** The latest revision that `note` has accepted. Its further changes need no notes of their own. */
  private lastNotedRevision = 0
  /**
   * The number of the change at which the reader stopped taking notes, until it begins to search from there.
   */
  private firstUnnoted: number | undefined
  /** The number of the next change of a revision that has been read only in part. */
  private restOfRevision: number | undefined

  /** Begins after `revision`, which the node may not have applied yet. */
  constructor(range: Bounds, journal: Journal, revision: number) {
    this.range = new ByteRange(range)
    this.journal = journal
    this.revision = revision
    this.isCompacted = !journal.reaches(revision)
    this.searchFrom = journal.after(revision)
    this.searchTo = journal.end
  }

  /** Whether all changes so far have been read. */
  get isAtEnd(): boolean {
    return (
      !this.isCompacted &&
      this.restOfRevision === undefined &&
      this.searchFrom >= this.searchTo &&
      this.noted.length === 0 &&
      this.firstUnnoted === undefined
    )
  }

  /**
   * Cancels all pending searches. Called after "Compacted", if the stored records prove that the range has
   * not changed since `revision`.
   */
  skipToEnd(): void {
    this.isCompacted = false
    this.searchFrom = this.searchTo
    this.firstUnnoted = undefined
  }

  /** Called when the change that was just added to the journal is in the range. */
  note(revision: number): void {
    if (revision <= this.revision || revision === this.lastNotedRevision) return
    // The search from `firstUnnoted` will find this change.
    if (this.firstUnnoted !== undefined) return
    this.lastNotedRevision = revision
    const number = this.journal.end - 1
    if (this.noted.length < maxNoted) this.noted.push(number)
    else this.firstUnnoted = number
  }

  /**
   * Called when `note` will not be called for the rest of this revision, beginning with the change that was
   * just added to the journal. If the revision is already noted, no search is needed, because reading it
   * finds all of its changes.
   */
  searchLater(revision: number): void {
    if (revision <= this.revision || revision === this.lastNotedRevision) return
    this.firstUnnoted ??= this.journal.end - 1
  }

  /** Reads the next revision that has changed the range, or the next part of it. */
  read(): ChangesAt | NoChanges {
    if (this.isCompacted) return "Compacted"
    if (this.restOfRevision !== undefined) return this.readIfPresent(this.restOfRevision)
    if (this.searchFrom < this.searchTo) return this.search()
    const noted = this.noted.shift()
    if (noted !== undefined) return this.readIfPresent(noted)
    if (this.firstUnnoted === undefined) return "None"
    // The search covers all changes so far, and later ones are noted again.
    this.searchFrom = this.firstUnnoted
    this.searchTo = this.journal.end
    this.firstUnnoted = undefined
    return this.search()
  }

  private search(): ChangesAt | NoChanges {
    if (!this.journal.has(this.searchFrom)) return "Compacted"
    const end = Math.min(this.searchTo, this.journal.endOfPages(this.searchFrom, maxSearchedPages))
    const found = this.journal.find(this.range, this.searchFrom, end)
    if (found < end) return this.readRevisionFrom(found)
    this.searchFrom = end
    return "Searching"
  }

  /** The journal may have dropped a change since the reader remembered its number. */
  private readIfPresent(number: number): ChangesAt | "Compacted" {
    return this.journal.has(number) ? this.readRevisionFrom(number) : "Compacted"
  }

  /**
   * Reads the change with the number `first`, and the later changes of its revision to the range. It stops
   * early once it has `maxPartBytes`.
   */
  private readRevisionFrom(first: number): ChangesAt {
    const { journal } = this
    const revision = journal.revisionAt(first)
    // The first case only saves the binary search of `after`.
    const revisionEnd = journal.isLastOfRevision(first) ? first + 1 : journal.after(revision)
    const changes: Array<Change> = []
    let bytes = 0
    let next = first
    while (next < revisionEnd && bytes < maxPartBytes) {
      const change = journal.changeAt(next)
      changes.push(change)
      bytes += change.record.byteLength + (change.previous?.byteLength ?? 0)
      next = journal.find(this.range, next + 1, revisionEnd)
    }
    const hasMore = next < revisionEnd
    this.restOfRevision = hasMore ? next : undefined
    // A search that is under way continues after this revision.
    this.searchFrom = revisionEnd
    if (!hasMore) this.revision = revision
    return { revision, changes, hasMore }
  }
}
