/**
 * A view of the store's records with the writes of a running transaction laid over them. `TxnApply` collects
 * the writes here, so that later operations of the transaction can read them. The store itself is not changed
 * before `commit`, so a transaction that is refused halfway has no effect.
 *
 * The code relies on two guarantees from its user: a transaction writes each key at most once, and a deletion
 * is recorded only for a key that exists in the store.
 */
import type { Entry } from "../store/Entry.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as KeyText from "../store/KeyText.ts"
import type { KvStore } from "../store/KvStore.ts"
import type { ReadableRecords } from "../store/Records.ts"
import * as KeyCodecs from "./KeyCodecs.ts"

/** What a put stores under its key. */
type Put = Pick<Entry, "value" | "lease">

export class PendingRecords implements ReadableRecords {
  readonly keys: ReadableRecords["keys"] = {
    within: (range) => this.mergeKeys(range, this.store.current.keys.within(range), "ascending"),
    withinReversed: (range) =>
      this.mergeKeys(range, this.store.current.keys.withinReversed(range), "descending"),
    count: (range) => this.count(range)
  }
  /** The writes by key, in the order in which `TxnApply` has added them. */
  readonly writes = new Map<string, Put | "deletion">()
  /** The records of the puts, each of which is encoded when `bytesOf` first needs it. */
  private readonly encodedPuts = new Map<string, Uint8Array>()
  private readonly store: KvStore
  /** The revision of all writes of the transaction, which is its log index. */
  private readonly writeRevision: number

  constructor(store: KvStore, writeRevision: number) {
    this.store = store
    this.writeRevision = writeRevision
  }

  /** The revision that the store would have after the writes so far. */
  get revision(): number {
    return this.writes.size === 0 ? this.store.current.revision : this.writeRevision
  }

  /** Applies the writes to the store. */
  commit(): void {
    for (const [key, write] of this.writes) {
      if (write === "deletion") this.store.delete(key, this.writeRevision)
      else this.store.put(key, write.value, this.writeRevision, write.lease)
    }
  }

  get(key: string): Entry | undefined {
    const stored = this.store.current.get(key)
    const write = this.writes.get(key)
    if (write === undefined) return stored
    if (write === "deletion") return undefined
    return {
      key,
      ...write,
      revision: this.writeRevision,
      createRevision: stored?.createRevision ?? this.writeRevision,
      version: (stored?.version ?? 0) + 1
    }
  }

  /** The entry of a key as a record (see `RecordFormat`); `undefined` if the key does not exist. */
  bytesOf(key: string): Uint8Array | undefined {
    if (!this.writes.has(key)) return this.store.current.bytesOf(key)
    if (this.isPut(key) && !this.encodedPuts.has(key))
      this.encodedPuts.set(key, KeyCodecs.entry.encode(this.get(key)!))
    return this.encodedPuts.get(key)
  }

  private isPut(key: string): boolean {
    const write = this.writes.get(key)
    return write !== undefined && write !== "deletion"
  }

  /** The keys in the range that the transaction has put or deleted. */
  private writtenKeysIn(range: KeyRange.Bounds): ReadonlyArray<string> {
    return Array.from(this.writes.keys()).filter((key) => KeyRange.contains(range, key))
  }

  /**
   * Yields the keys that the range has after the writes. `storedKeys` are those that it has in the store, and
   * must already be in the given order.
   */
  private *mergeKeys(
    range: KeyRange.Bounds,
    storedKeys: Iterable<string>,
    order: "ascending" | "descending"
  ): Generator<string> {
    const sign = order === "ascending" ? 1 : -1
    const compare = (one: string, other: string) => sign * KeyText.compare(one, other)
    const putKeys = this.writtenKeysIn(range)
      .filter((key) => this.isPut(key))
      .toSorted(compare)
    let nextPut = 0
    for (const key of storedKeys) {
      while (nextPut < putKeys.length && compare(putKeys[nextPut]!, key) < 0) {
        yield putKeys[nextPut]!
        nextPut += 1
      }
      // A stored key that was written is either deleted, or is yielded from `putKeys`.
      if (!this.writes.has(key)) yield key
    }
    yield* putKeys.slice(nextPut)
  }

  /** The number of keys that the range has in the store, minus the deleted ones, plus the new ones. */
  private count(range: KeyRange.Bounds): number {
    const { current } = this.store
    let count = current.keys.count(range)
    for (const key of this.writtenKeysIn(range)) {
      if (!this.isPut(key)) count -= 1
      else if (current.bytesOf(key) === undefined) count += 1
    }
    return count
  }
}
