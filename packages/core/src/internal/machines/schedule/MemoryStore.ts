/**
 * The scheduled items of an in-memory state machine.
 *
 * Each item is encoded as a _record_ (see `Item.ts`) when it is inserted, so a snapshot only has to copy
 * bytes. The record needs no field of its own: the stored item's payload is a view of the record's end, and
 * keeps the whole buffer alive.
 */
import * as Iterable from "effect/Iterable"
import { encodeItem, type Group, type Item } from "./Item.ts"
import { compare, type Cursor, type ItemStore, type StoredItem, toGroupKey, toStored } from "./ItemStore.ts"
import { SortedSet } from "./SortedSet.ts"
import { concatRecords } from "../model/Sections.ts"

/**
 * The size of a snapshot's chunks. A digest depends on where the chunks end, so all releases must agree on
 * it.
 */
const chunkBytes = 256 * 1024

export class MemoryStore implements ItemStore {
  /**
   * A Map iterates in the order of insertion, which is that of the sequence numbers. So a snapshot preserves
   * the order of items with the same due time.
   */
  private readonly byId = new Map<string, StoredItem>()
  private readonly byKey = new Map<string, StoredItem>()
  private readonly byGroup = new Map<string, SortedSet<StoredItem>>()
  /** The sequence number of the item that was inserted last. */
  private lastSequence = 0
  /** The total size of all records, which is the size of a snapshot. */
  recordBytes = 0

  get(id: string): StoredItem | undefined {
    return this.byId.get(id)
  }

  withKey(key: string): StoredItem | undefined {
    return this.byKey.get(key)
  }

  insert(item: Item): StoredItem {
    const record = encodeItem(item)
    this.lastSequence += 1
    const stored = toStored(item, this.lastSequence, record)
    this.recordBytes += record.byteLength
    const groupKey = toGroupKey(item)
    this.byId.set(item.id, stored)
    if (item.key !== undefined) this.byKey.set(item.key, stored)
    this.byGroup.getOrInsertComputed(groupKey, makeGroup).add(stored)
    return stored
  }

  delete(item: StoredItem): void {
    this.recordBytes -= recordOf(item).byteLength
    this.byId.delete(item.id)
    if (item.key !== undefined) this.byKey.delete(item.key)
    this.byGroup.get(toGroupKey(item))!.delete(item)
  }

  scan(group: Group, after: Cursor, limit: number): ReadonlyArray<StoredItem> {
    return this.byGroup.get(toGroupKey(group))?.from((item) => compare(item, after) > 0, limit) ?? []
  }

  /**
   * Lists the items now, so that later changes do not affect the result. Their records are copied only when
   * the chunks are read.
   */
  snapshot(): Iterable<Uint8Array> {
    return concatRecords(Iterable.map(Array.from(this.byId.values()), recordOf), chunkBytes)
  }
}

/** A stored item's record is the whole buffer of which its payload is a view. */
const recordOf = ({ payload }: StoredItem): Uint8Array => new Uint8Array(payload.buffer)

const makeGroup = (): SortedSet<StoredItem> => new SortedSet<StoredItem>(compare)
