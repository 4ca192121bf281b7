/**
 * Stores the schedule of a database (its timers, jobs and crons) as rows of that database, for its
 * `ScheduleTable`. So the scheduled items need not fit in memory, and they are committed, copied and checked
 * for damage together with the application's rows. If a method of the table throws, the node stops.
 */
import type { StoredRow, Table } from "../model/DatabasePort.ts"
import { decodeItem, encodeItem, type Group, type Item, sizeOf } from "../schedule/Item.ts"
import { type Cursor, type ItemStore, type StoredItem, toGroupKey, toStored } from "../schedule/ItemStore.ts"

/** When the cached items exceed this size, the whole cache is cleared before the next one is added. */
const maxCachedBytes = 256 * 1024

export class RowStore implements ItemStore {
  /** Returns the current table. The table itself is not kept, because a snapshot may replace the state. */
  private readonly table: () => Table
  /**
   * The items that were recently inserted or read, by id. Most jobs end soon after they were scheduled, so
   * their rows never have to be read.
   */
  private readonly cache = new Map<string, StoredItem>()
  /** The sum of `sizeOf` over the items in `cache`. */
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
    const wasCached = this.cache.delete(item.id)
    if (wasCached) this.cachedBytes -= sizeOf(item)
  }

  scan(group: Group, after: Cursor, limit: number): ReadonlyArray<StoredItem> {
    return this.table()
      .scan(toGroupKey(group), after, limit)
      .map((row) => this.load(row)!)
  }

  /** Returns the item of a row. It is decoded and cached, unless the cache already has it. */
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
