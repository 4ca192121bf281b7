/**
 * The records of a range at an older revision, for reads before the next write. They are the current ones,
 * except for keys that have changed since: the journal has their previous records.
 */
import type { Entry } from "./Entry.ts"
import type { Journal } from "./Journal.ts"
import { ByteRange } from "./JournalPage.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyRange from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"
import * as RecordFormat from "./RecordFormat.ts"
import type { ReadableRecords, Records } from "./Records.ts"

/** The most changes of the range that a read undoes. More would block the event loop for too long. */
const maxUndone = 16_384

export class PastRecords implements ReadableRecords {
  readonly revision: number
  readonly keys: ReadableRecords["keys"] = {
    within: (range) => this.merge(range, this.current.keys.within(range), this.missing, 1),
    withinReversed: (range) =>
      this.merge(range, this.current.keys.withinReversed(range), this.missing.toReversed(), -1),
    count: (range) => this.count(range)
  }
  private readonly current: Records
  /** The record of each key that has changed since; `undefined` if the key did not exist. */
  private readonly previous = new Map<string, Uint8Array | undefined>()
  /** The keys that existed, but do not exist now, in order. */
  private readonly missing: ReadonlyArray<string>

  /**
   * The records at `revision`, which must not be before `journal.oldestState`. If the range has had too many
   * changes since, it returns the first revision that can be read instead.
   */
  static at(current: Records, journal: Journal, range: Bounds, revision: number): PastRecords | number {
    const changes = journal.findAll(new ByteRange(range), revision)
    return changes.length > maxUndone
      ? journal.revisionAt(changes.at(-maxUndone - 1)!)
      : new PastRecords(current, journal, changes, revision)
  }

  private constructor(current: Records, journal: Journal, changes: ReadonlyArray<number>, revision: number) {
    this.current = current
    this.revision = revision
    for (const at of changes) {
      const key = journal.keyAt(at)
      // The first change of a key has the record that it had at `revision`.
      if (!this.previous.has(key)) this.previous.set(key, journal.changeAt(at).previous)
    }
    this.missing = Array.from(this.previous.keys())
      .filter((key) => this.existed(key) && current.bytesOf(key) === undefined)
      .toSorted(KeyText.compare)
  }

  get(key: string): Entry | undefined {
    const bytes = this.previous.get(key)
    if (bytes === undefined) return this.previous.has(key) ? undefined : this.current.get(key)
    // A copy, because the caller may keep the value.
    return RecordFormat.entryIn(bytes.slice())
  }

  bytesOf(key: string): Uint8Array | undefined {
    return this.previous.has(key) ? this.previous.get(key) : this.current.bytesOf(key)
  }

  private existed(key: string): boolean {
    return !this.previous.has(key) || this.previous.get(key) !== undefined
  }

  /**
   * Merges the current keys that existed with those that are missing now. Both are in the order of `sign`.
   */
  private *merge(
    range: Bounds,
    current: Iterable<string>,
    missing: ReadonlyArray<string>,
    sign: 1 | -1
  ): Generator<string> {
    const rest = missing.filter((key) => KeyRange.contains(range, key))
    let at = 0
    for (const key of current) {
      while (at < rest.length && sign * KeyText.compare(rest[at]!, key) < 0) yield rest[at++]!
      if (this.existed(key)) yield key
    }
    yield* rest.slice(at)
  }

  private count(range: Bounds): number {
    let count = this.current.keys.count(range)
    for (const key of this.previous.keys()) {
      if (!KeyRange.contains(range, key)) continue
      if (this.current.bytesOf(key) !== undefined) count -= 1
      if (this.existed(key)) count += 1
    }
    return count
  }
}
