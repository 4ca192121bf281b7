/**
 * The records as they would be after the writes of a transaction so far. The store is not changed before
 * `commit`.
 */
import type { Entry } from "../store/Entry.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as KeyText from "../store/KeyText.ts"
import type { KvStore } from "../store/KvStore.ts"
import type { ReadableRecords } from "../store/Records.ts"
import * as KeyCodecs from "./KeyCodecs.ts"

export class PendingRecords implements ReadableRecords {
  readonly keys: ReadableRecords["keys"] = {
    within: (range) => this.merge(range, this.store.current.keys.within(range), 1),
    withinReversed: (range) => this.merge(range, this.store.current.keys.withinReversed(range), -1),
    count: (range) => this.count(range)
  }
  /** In the order of the writes; `undefined` is a deletion. */
  readonly writes = new Map<string, Pick<Entry, "value" | "lease"> | undefined>()
  /** The records of puts, which are encoded when they are first read. */
  private readonly encoded = new Map<string, Uint8Array>()
  private readonly store: KvStore
  private readonly index: number

  /** `index` is the revision of the writes. */
  constructor(store: KvStore, index: number) {
    this.store = store
    this.index = index
  }

  get revision(): number {
    return this.writes.size === 0 ? this.store.current.revision : this.index
  }

  commit(): void {
    for (const [key, write] of this.writes) {
      if (write === undefined) this.store.delete(key, this.index)
      else this.store.put(key, write.value, this.index, write.lease)
    }
  }

  get(key: string): Entry | undefined {
    const current = this.store.current.get(key)
    if (!this.writes.has(key)) return current
    const write = this.writes.get(key)
    const { createRevision = this.index, version = 0 } = current ?? {}
    return write && { key, ...write, revision: this.index, createRevision, version: version + 1 }
  }

  bytesOf(key: string): Uint8Array | undefined {
    if (!this.writes.has(key)) return this.store.current.bytesOf(key)
    if (this.writes.get(key) !== undefined && !this.encoded.has(key))
      this.encoded.set(key, KeyCodecs.entry.encode(this.get(key)!))
    return this.encoded.get(key)
  }

  private writtenIn(range: KeyRange.Bounds): ReadonlyArray<string> {
    return Array.from(this.writes.keys()).filter((key) => KeyRange.contains(range, key))
  }

  /** Merges the keys of puts with the current keys that are not written, which are in the order of `sign`. */
  private *merge(range: KeyRange.Bounds, current: Iterable<string>, sign: 1 | -1): Generator<string> {
    const puts = this.writtenIn(range)
      .filter((key) => this.writes.get(key) !== undefined)
      .toSorted((one, other) => sign * KeyText.compare(one, other))
    let at = 0
    for (const key of current) {
      while (at < puts.length && sign * KeyText.compare(puts[at]!, key) < 0) yield puts[at++]!
      if (!this.writes.has(key)) yield key
    }
    yield* puts.slice(at)
  }

  private count(range: KeyRange.Bounds): number {
    const { current } = this.store
    let count = current.keys.count(range)
    for (const key of this.writtenIn(range)) {
      if (this.writes.get(key) === undefined) count -= 1
      else if (current.bytesOf(key) === undefined) count += 1
    }
    return count
  }
}
