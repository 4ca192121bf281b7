/**
 * The items of a database, as rows of that state. So they are committed, copied and scrubbed with it.
 */
import type { StoredRow, Table } from "../model/DatabasePort.ts"
import { decodeItem, encodeItem, type Group, type Item, sizeOf } from "../schedule/Item.ts"
import { type Cursor, type ItemStore, type StoredItem, toGroupKey, toStored } from "../schedule/ItemStore.ts"

const maxCachedBytes = 256 * 1024

export class RowStore implements ItemStore {
  /** A function, because a snapshot may replace the state. */
  private readonly table: () => Table
  /** Recent items by id. Most jobs end soon after they were scheduled, and then their rows are never read. */
  private readonly cache = new Map<string, StoredItem>()
  private cachedBytes = 0

  constructor(table: () => Table) {
    this.table = table
  }

  get(id: string): StoredItem | undefined {
    return this.cache.get(id) ?? this.load(this.table().get(id))
  }

  withKey(key: string): StoredItem | undefined {
    return this.load(this.table().withKey(key))
  }

  insert(item: Item): StoredItem {
    const { dueMillis, id, key } = item
    const value = encodeItem(item)
    const sequence = this.table().insert({ id, key, group: toGroupKey(item), dueMillis, value })
    return this.remember(toStored(item, sequence, value))
  }

  delete(item: StoredItem): void {
    this.table().delete(item.sequence)
    if (this.cache.delete(item.id)) this.cachedBytes -= sizeOf(item)
  }

  scan(group: Group, after: Cursor, limit: number): ReadonlyArray<StoredItem> {
    return this.table()
      .scan(toGroupKey(group), after, limit)
      .map((row) => this.load(row)!)
  }

  private load(row: StoredRow | undefined): StoredItem | undefined {
    if (row === undefined) return undefined
    return this.cache.get(row.id) ?? this.remember(toStored(decodeItem(row.value), row.sequence, row.value))
  }

  private remember(item: StoredItem): StoredItem {
    if (this.cachedBytes > maxCachedBytes) {
      this.cache.clear()
      this.cachedBytes = 0
    }
    this.cache.set(item.id, item)
    this.cachedBytes += sizeOf(item)
    return item
  }
}
