/**
 * Reads the changes of a range from the journal, for one watch.
 *
 * It remembers the last few changes that concern it, so that it need not search for them. If there are more
 * before it is read, it searches the journal later, a part at a time. So a slow client costs as little memory
 * as a fast one.
 */
import type { Journal } from "../store/Journal.ts"
import { ByteRange, type Change } from "../store/JournalPage.ts"
import type { Bounds } from "../store/KeyRange.ts"

/** How many changes it remembers. */
const maxNoted = 8

/** How many changes it searches at once. */
const maxSearched = 1024

/** A larger revision is read in parts, so that an item of the stream stays small. */
const maxPartBytes = 1024 * 1024

/**
 * There is no change now; it continues searching with the next call; or changes are missing in the journal.
 */
export type NoChanges = "None" | "Searching" | "Compacted"

/** The changes of a revision in the range. With `hasMore`, the next read continues the revision. */
export interface ChangesAt {
  readonly revision: number
  readonly changes: ReadonlyArray<Change>
  readonly hasMore: boolean
}

export class ChangeReader {
  /** All changes in the range up to this revision were read. */
  revision: number
  private readonly range: ByteRange
  private readonly journal: Journal
  private isCompacted: boolean
  /** The part of the journal to be searched, which is before the changes in `noted`. */
  private from: number
  private to: number
  /** The numbers of the next changes, for each revision that of the first one. */
  private readonly noted: Array<number> = []
  private notedRevision = 0
  /** The first change after those in `noted`, if there were too many. */
  private missed: number | undefined
  /** The next change of a revision that was read in part. */
  private rest: number | undefined

  /** Begins after `revision`, which the node may not have applied yet. */
  constructor(range: Bounds, journal: Journal, revision: number) {
    this.range = new ByteRange(range)
    this.journal = journal
    this.revision = revision
    this.isCompacted = !journal.reaches(revision)
    this.from = journal.after(revision)
    this.to = journal.end
  }

  /** Whether all changes so far were read. */
  get isAtEnd(): boolean {
    return (
      !this.isCompacted &&
      this.from >= this.to &&
      this.noted.length === 0 &&
      (this.missed ?? this.rest) === undefined
    )
  }

  /** The range has no changes after `revision`, although the journal cannot show that. */
  skipToEnd(): void {
    this.isCompacted = false
    this.from = this.to
    this.missed = undefined
  }

  /** Notes the last change in the journal, which is in the range. */
  note(revision: number): void {
    if (revision <= this.revision || revision === this.notedRevision || this.missed !== undefined) return
    this.notedRevision = revision
    if (this.noted.length < maxNoted) this.noted.push(this.journal.end - 1)
    else this.missed = this.journal.end - 1
  }

  /** The changes from the last one on are not noted, and must be searched. */
  searchLater(revision: number): void {
    if (revision > this.revision && revision !== this.notedRevision) this.missed ??= this.journal.end - 1
  }

  /** Reads the changes of the next revision. */
  read(): ChangesAt | NoChanges {
    if (this.isCompacted) return "Compacted"
    if (this.rest === undefined && this.from < this.to) return this.search()
    const next = this.rest ?? this.noted.shift()
    if (next !== undefined) return this.journal.has(next) ? this.take(next) : "Compacted"
    if (this.missed === undefined) return "None"
    this.from = this.missed
    this.to = this.journal.end
    this.missed = undefined
    return this.search()
  }

  private search(): ChangesAt | NoChanges {
    if (!this.journal.has(this.from)) return "Compacted"
    const end = Math.min(this.to, this.from + maxSearched)
    const found = this.journal.find(this.range, this.from, end)
    if (found < end) return this.take(found)
    this.from = end
    return "Searching"
  }

  /** The change with this number, and the others of its revision. */
  private take(number: number): ChangesAt {
    const { journal } = this
    const revision = journal.revisionAt(number)
    const end = journal.isLastOfRevision(number) ? number + 1 : journal.after(revision)
    const changes: Array<Change> = []
    let next = number
    for (let bytes = 0; next < end && bytes < maxPartBytes; next = journal.find(this.range, next + 1, end)) {
      const change = journal.changeAt(next)
      changes.push(change)
      bytes += change.record.byteLength + (change.previous?.byteLength ?? 0)
    }
    const hasMore = next < end
    this.rest = hasMore ? next : undefined
    this.from = end
    if (!hasMore) this.revision = revision
    return { revision, changes, hasMore }
  }
}
