/**
 * The records of a range at an older revision, for reads before the next write. They are the present ones, except for keys that have changed since:
 * the journal has their former records.
 */
import type { Entry } from "./Entry.ts"
import type { Journal } from "./Journal.ts"
import { ByteRange } from "./JournalPage.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyRange from "./KeyRange.ts"
import * as KvKey from "./KvKey.ts"
import * as RecordFormat from "./RecordFormat.ts"
import type { ReadableRecords, Records } from "./Records.ts"

export class PastRecords implements ReadableRecords {
  readonly revision: number
  readonly keys: ReadableRecords["keys"] = {
    within: (range) => this.merge(range, this.present.keys.within(range), this.missing, 1),
    withinReversed: (range) =>
      this.merge(range, this.present.keys.withinReversed(range), this.missing.toReversed(), -1),
    count: (range) => this.count(range)
  }
  private readonly present: Records
  /** The record of each key that has changed since; `undefined` if the key did not exist. */
  private readonly former = new Map<string, Uint8Array | undefined>()
  /** The keys that existed, but do not exist now, in order. */
  private readonly missing: ReadonlyArray<string>

  /** `revision` must not be before `journal.oldestState`. */
  constructor(present: Records, journal: Journal, range: Bounds, revision: number) {
    this.present = present
    this.revision = revision
    const bytes = new ByteRange(range)
    const next = (from: number) => journal.find(bytes, from, journal.end)
    for (let at = next(journal.after(revision)); at < journal.end; at = next(at + 1)) {
      const key = journal.keyAt(at)
      // The first change of a key has the record that it had at `revision`.
      if (!this.former.has(key)) this.former.set(key, journal.changeAt(at).former)
    }
    this.missing = Array.from(this.former.keys())
      .filter((key) => this.existed(key) && present.bytesOf(key) === undefined)
      .toSorted(KvKey.compare)
  }

  get(key: string): Entry | undefined {
    const bytes = this.former.get(key)
    if (bytes === undefined) return this.former.has(key) ? undefined : this.present.get(key)
    // A copy, because the caller may keep the value.
    return RecordFormat.entryIn(bytes.slice())
  }

  bytesOf(key: string): Uint8Array | undefined {
    return this.former.has(key) ? this.former.get(key) : this.present.bytesOf(key)
  }

  private existed(key: string): boolean {
    return !this.former.has(key) || this.former.get(key) !== undefined
  }

  /** Merges the present keys that existed with those that are missing now. Both are in the order of `sign`. */
  private *merge(
    range: Bounds,
    present: Iterable<string>,
    missing: ReadonlyArray<string>,
    sign: 1 | -1
  ): Generator<string> {
    const rest = missing.filter((key) => KeyRange.contains(range, key))
    let at = 0
    for (const key of present) {
      while (at < rest.length && sign * KvKey.compare(rest[at]!, key) < 0) yield rest[at++]!
      if (this.existed(key)) yield key
    }
    yield* rest.slice(at)
  }

  private count(range: Bounds): number {
    let count = this.present.keys.count(range)
    for (const key of this.former.keys()) {
      if (!KeyRange.contains(range, key)) continue
      if (this.present.bytesOf(key) !== undefined) count -= 1
      if (this.existed(key)) count += 1
    }
    return count
  }
}
