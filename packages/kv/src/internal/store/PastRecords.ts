/**
 * The records of a range as they were at an older revision, for range reads and for watches that list
 * entries.
 *
 * A key that has not changed since that revision still has its record in the current state. For the other
 * keys, the node's journal of recent changes has the records that were replaced. An instance refers to both
 * without copying them, so it is valid only until the next write. It is correct only for keys in the range
 * for which it was made.
 */
import type { Entry } from "./Entry.ts"
import type { Journal } from "./Journal.ts"
import { ByteRange } from "./JournalPage.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyRange from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"
import * as RecordFormat from "./RecordFormat.ts"
import type { ReadableRecords, Records } from "./Records.ts"

/** The most changes in its range that one read undoes. More would block the event loop for too long. */
const maxUndoneChanges = 16_384

/** The node cannot read a range at the requested revision. */
export class Unreadable {
  /** The oldest revision at which it can read the range. */
  readonly oldestRevision: number

  constructor(oldestRevision: number) {
    this.oldestRevision = oldestRevision
  }
}

export class PastRecords implements ReadableRecords {
  readonly revision: number
  readonly keys: ReadableRecords["keys"] = {
    within: (range) => this.mergeKeys(range, this.current.keys.within(range), this.deletedKeys, "ascending"),
    withinReversed: (range) =>
      this.mergeKeys(
        range,
        this.current.keys.withinReversed(range),
        this.deletedKeys.toReversed(),
        "descending"
      ),
    count: (range) => this.count(range)
  }
  private readonly current: Records
  /**
   * For each key that has changed since `revision`, the record that it had then, or `undefined` if it did not
   * exist. A key that is not in this map is unchanged.
   */
  private readonly oldRecords = new Map<string, Uint8Array | undefined>()
  /** The keys that existed at `revision` but do not exist now, in ascending order. */
  private readonly deletedKeys: ReadonlyArray<string>

  /**
   * Returns the records of the range at `revision`, which must not be before `journal.oldestState`. The
   * result is `Unreadable` if the range has changed too often since then.
   */
  static at(current: Records, journal: Journal, range: Bounds, revision: number): PastRecords | Unreadable {
    const changeNumbers = journal.findAll(new ByteRange(range), revision)
    if (changeNumbers.length <= maxUndoneChanges)
      return new PastRecords(current, journal, changeNumbers, revision)
    const newestBeyondLimit = changeNumbers.at(-maxUndoneChanges - 1)!
    return new Unreadable(journal.revisionAt(newestBeyondLimit))
  }

  private constructor(
    current: Records,
    journal: Journal,
    changeNumbers: ReadonlyArray<number>,
    revision: number
  ) {
    this.current = current
    this.revision = revision
    for (const number of changeNumbers) {
      const key = journal.keyAt(number)
      // The changes are oldest first, so the first one of a key replaced the record that it had at
      // `revision`.
      if (!this.oldRecords.has(key)) this.oldRecords.set(key, journal.changeAt(number).previous)
    }
    this.deletedKeys = Array.from(this.oldRecords.keys())
      .filter((key) => this.existed(key) && current.bytesOf(key) === undefined)
      .toSorted(KeyText.compare)
  }

  get(key: string): Entry | undefined {
    if (!this.oldRecords.has(key)) return this.current.get(key)
    const bytes = this.oldRecords.get(key)
    if (bytes === undefined) return undefined
    // Copy the record, because the caller may keep the value, and the journal reuses its memory.
    return RecordFormat.entryIn(bytes.slice())
  }

  bytesOf(key: string): Uint8Array | undefined {
    return this.oldRecords.has(key) ? this.oldRecords.get(key) : this.current.bytesOf(key)
  }

  /** Whether a key existed at `revision`. The key must either exist now or have changed since. */
  private existed(key: string): boolean {
    return !this.oldRecords.has(key) || this.oldRecords.get(key) !== undefined
  }

  /**
   * Yields the keys that the range had at `revision`: the current keys that existed then, merged with the
   * deleted ones. Both inputs and the result are in the given order.
   */
  private *mergeKeys(
    range: Bounds,
    currentKeys: Iterable<string>,
    deletedKeys: ReadonlyArray<string>,
    order: "ascending" | "descending"
  ): Generator<string> {
    const sign = order === "ascending" ? 1 : -1
    const deleted = deletedKeys.filter((key) => KeyRange.contains(range, key))
    let next = 0
    for (const key of currentKeys) {
      while (next < deleted.length && sign * KeyText.compare(deleted[next]!, key) < 0) {
        yield deleted[next]!
        next += 1
      }
      if (this.existed(key)) yield key
    }
    yield* deleted.slice(next)
  }

  /**
   * Counts the keys that the range had at `revision`, by correcting the current count for each changed key.
   */
  private count(range: Bounds): number {
    let count = this.current.keys.count(range)
    for (const key of this.oldRecords.keys()) {
      if (!KeyRange.contains(range, key)) continue
      if (this.current.bytesOf(key) !== undefined) count -= 1
      if (this.existed(key)) count += 1
    }
    return count
  }
}
