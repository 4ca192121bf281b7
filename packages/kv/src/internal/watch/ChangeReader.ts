/**
 * Reads the changes of a range from the journal, for one watch.
 *
 * It remembers the last few changes that concern it, so that it need not search for them. If there are more before it is read, it searches the
 * journal later, a part at a time. So a slow client costs as little memory as a fast one.
 */
import type { Journal } from "../store/Journal.ts"
import { ByteRange, type Change } from "../store/JournalPage.ts"
import type { Bounds } from "../store/KeyRange.ts"

/** How many changes it remembers. */
const maxNoted = 8

/** How many changes it searches at once. */
const maxSearched = 1024

/** There is no change now; it continues searching with the next call; or changes are missing in the journal. */
export type NoChanges = "None" | "Searching" | "Compacted"

/** All changes of a revision in the range. */
export interface ChangesAt {
  readonly revision: number
  readonly changes: ReadonlyArray<Change>
}

export class ChangeReader {
  /** All changes in the range up to this revision were read. */
  revision: number
  private readonly range: ByteRange
  private readonly journal: Journal
  private readonly isCompacted: boolean
  /** The part of the journal to be searched, which is before the changes in `noted`. */
  private from: number
  private to: number
  /** The numbers of the next changes, for each revision that of the first one. */
  private readonly noted: Array<number> = []
  private notedRevision = 0
  /** The first change after those in `noted`, if there were too many. */
  private missed: number | undefined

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
    return !this.isCompacted && this.from >= this.to && this.noted.length === 0 && this.missed === undefined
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
    if (this.from < this.to) return this.search()
    const next = this.noted.shift()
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
    const changes = [journal.changeAt(number)]
    let next = number + 1
    for (; next < journal.end && journal.revisionAt(next) === revision; next++)
      if (journal.find(this.range, next, next + 1) === next) changes.push(journal.changeAt(next))
    this.from = next
    this.revision = revision
    return { revision, changes }
  }
}
