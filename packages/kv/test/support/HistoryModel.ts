/**
 * A model of the key-value store's change history, from which the tests of watches take their expected
 * results. It keeps a full copy of the state at each revision, forgets nothing, and knows no leases.
 */
import * as Key from "../../src/Key.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import type { Change } from "../../src/internal/Changes.ts"

/** What one command writes. All its keys change at the same revision. */
export interface Write {
  readonly revision: number
  /** Keys and new values; `undefined` deletes a key. */
  readonly values: ReadonlyMap<string, Uint8Array | undefined>
}

export class HistoryModel {
  /** All writes so far, which a test can apply to a real store at its own pace. */
  readonly writes: Array<Write> = []
  /** The empty state, and then the state after each write. */
  private readonly states: Array<{
    readonly revision: number
    readonly entries: ReadonlyMap<string, Entry>
  }> = [{ revision: 0, entries: new Map() }]
  /** The changes, indexed by revision. The array has a hole for each revision without a write. */
  private readonly changes: Array<ReadonlyArray<Change> | undefined> = []

  /** Applies a write, whose revision must be higher than all earlier ones. */
  write(write: Write): void {
    this.writes.push(write)
    const { revision } = write
    const entries = new Map(this.states.at(-1)!.entries)
    const changes: Array<Change> = []
    for (const [key, value] of write.values) {
      const before = entries.get(key)
      const previous = before === undefined ? {} : { previous: before }
      if (value === undefined) {
        const existed = entries.delete(key)
        if (existed) changes.push({ _tag: "Delete", key, ...previous })
        continue
      }
      const createRevision = before?.createRevision ?? revision
      const entry = {
        key,
        value,
        revision,
        createRevision,
        version: (before?.version ?? 0) + 1,
        lease: null
      }
      entries.set(key, entry)
      changes.push({ _tag: "Put", entry, ...previous })
    }
    this.changes[revision] = changes
    this.states.push({ revision, entries })
  }

  /** The changes of the keys in `range` after the revision `after`, up to and including the revision `to`. */
  between(range: KeyRange.Bounds, after: number, to: number): ReadonlyArray<Change> {
    return this.changes
      .slice(after + 1, to + 1)
      .flatMap((changes) => changes ?? [])
      .filter((change) => KeyRange.contains(range, change._tag === "Put" ? change.entry.key : change.key))
  }

  /** The entries that `range` had at a revision, sorted by the bytes of their keys. */
  entriesAt(range: KeyRange.Bounds, revision: number): ReadonlyArray<Entry> {
    const { entries } = this.states.findLast((state) => state.revision <= revision)!
    const found = Array.from(entries.values()).filter(({ key }) => KeyRange.contains(range, key))
    return found.toSorted((one, other) => Buffer.compare(Key.toBytes(one.key), Key.toBytes(other.key)))
  }
}
