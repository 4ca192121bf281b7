/**
 * The interface through which a `ScheduleTable` stores its items (timers, jobs and crons), and the order of
 * those items. `MemoryStore` keeps them in memory, and `database/RowStore.ts` in the rows of a SQL machine.
 */
import type { Group, Item } from "./Item.ts"

/** A point in the order of items, which is by `dueMillis` and then by `sequence`. */
export interface Cursor {
  readonly dueMillis: number
  /**
   * Grows with each insertion, so that items with the same due time keep the order in which they were added
   * or updated. All nodes agree on that order. The numbers themselves can differ, because a node that
   * restores a snapshot into memory counts anew.
   */
  readonly sequence: number
}

export interface StoredItem extends Item, Cursor {}

export const compare = (a: Cursor, b: Cursor): number => a.dueMillis - b.dueMillis || a.sequence - b.sequence

/** The cursor from which a scan finds every item. */
export const beforeAll: Cursor = { dueMillis: -Number.MAX_VALUE, sequence: 0 }

/**
 * Identifies a group by the initials of its state and kind, and by its name: "PJSendMail" stands for the
 * pending jobs `SendMail`. The key is short because a SQL machine stores it in every row.
 */
export const toGroupKey = ({ kind, name, state }: Group): string => state[0]! + kind[0]! + name

/**
 * Adds the sequence number to an item. `record` is the encoded item, which ends with the payload. The result
 * has a view of that, because `item.payload` may be a view of a much larger buffer, which it would keep in
 * memory.
 */
export const toStored = (item: Item, sequence: number, record: Uint8Array): StoredItem => ({
  id: item.id,
  name: item.name,
  kind: item.kind,
  state: item.state,
  key: item.key,
  dueMillis: item.dueMillis,
  isCancellable: item.isCancellable,
  attempts: item.attempts,
  crashes: item.crashes,
  startedTerm: item.startedTerm,
  lastError: item.lastError,
  cron: item.cron,
  payload: record.subarray(record.byteLength - item.payload.byteLength),
  sequence
})

export interface ItemStore {
  get(id: string): StoredItem | undefined
  withKey(key: string): StoredItem | undefined
  /** The caller must make sure that the store has no item with the same id or key. */
  insert(item: Item): StoredItem
  /** `item` must be one that this store has returned, and still has. */
  delete(item: StoredItem): void
  /** The first `limit` items of the group that come after the cursor, in order. */
  scan(group: Group, after: Cursor, limit: number): ReadonlyArray<StoredItem>
}
