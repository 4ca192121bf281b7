/** The state of a store and its changes at each revision, kept in the simplest way. */
import * as Key from "../../src/Key.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import type { Change } from "../../src/internal/Changes.ts"

export interface Write {
  readonly revision: number
  /** Keys and new values; `undefined` deletes a key. */
  readonly values: ReadonlyMap<string, Uint8Array | undefined>
}

export class HistoryModel {
  readonly writes: Array<Write> = []
  private readonly states: Array<{
    readonly revision: number
    readonly entries: ReadonlyMap<string, Entry>
  }> = [{ revision: 0, entries: new Map() }]
  /** The changes of each revision. */
  private readonly changes: Array<ReadonlyArray<Change> | undefined> = []

  write(write: Write): void {
    this.writes.push(write)
    const { revision } = write
    const entries = new Map(this.states.at(-1)!.entries)
    const changes: Array<Change> = []
    for (const [key, value] of write.values) {
      const before = entries.get(key)
      const previous = before === undefined ? {} : { previous: before }
      if (value === undefined) {
        if (!entries.delete(key)) continue
        changes.push({ _tag: "Delete", key, ...previous })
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

  /** The changes after `after`, up to `to`. */
  between(range: KeyRange.Bounds, after: number, to: number): ReadonlyArray<Change> {
    return this.changes
      .slice(after + 1, to + 1)
      .flatMap((changes) => changes ?? [])
      .filter((change) => KeyRange.contains(range, change._tag === "Put" ? change.entry.key : change.key))
  }

  entriesAt(range: KeyRange.Bounds, revision: number): ReadonlyArray<Entry> {
    const { entries } = this.states.findLast((state) => state.revision <= revision)!
    const found = Array.from(entries.values()).filter(({ key }) => KeyRange.contains(range, key))
    return found.toSorted((one, other) => Buffer.compare(Key.toBytes(one.key), Key.toBytes(other.key)))
  }
}
