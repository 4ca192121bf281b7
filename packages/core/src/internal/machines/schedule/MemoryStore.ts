/** The items of a machine in memory. */
import * as Iterable from "effect/Iterable"
import { encodeItem, type Group, type Item } from "./Item.ts"
import { compare, type Cursor, type ItemStore, type StoredItem, toGroupKey, toStored } from "./ItemStore.ts"
import { SortedSet } from "./SortedSet.ts"
import { concatRecords } from "../model/Sections.ts"

export class MemoryStore implements ItemStore {
  /** In the order of their sequence numbers. */
  private readonly byId = new Map<string, StoredItem>()
  private readonly byKey = new Map<string, StoredItem>()
  private readonly byGroup = new Map<string, SortedSet<StoredItem>>()
  private sequence = 0
  /** The size of a snapshot. */
  recordBytes = 0

  get(id: string): StoredItem | undefined {
    return this.byId.get(id)
  }

  withKey(key: string): StoredItem | undefined {
    return this.byKey.get(key)
  }

  insert(item: Item): StoredItem {
    const record = encodeItem(item)
    const stored = toStored(item, ++this.sequence, record)
    this.recordBytes += record.byteLength
    const group = toGroupKey(item)
    this.byId.set(item.id, stored)
    if (item.key !== undefined) this.byKey.set(item.key, stored)
    if (!this.byGroup.has(group)) this.byGroup.set(group, new SortedSet<StoredItem>(compare))
    this.byGroup.get(group)!.add(stored)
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

  /** Captures the items. Their records are copied only while the chunks are read. */
  snapshot(): Iterable<Uint8Array> {
    return concatRecords(Iterable.map(Array.from(this.byId.values()), recordOf), chunkBytes)
  }
}

/** The payload of a stored item is the end of its record, which fills the buffer. */
const recordOf = ({ payload }: StoredItem): Uint8Array => new Uint8Array(payload.buffer)

const chunkBytes = 256 * 1024
