/** Where a `ScheduleTable` keeps its items: in memory, or in the rows of a database. */
import type { Group, Item } from "./Item.ts"

/** A place in the order of items. */
export interface Cursor {
  readonly dueMillis: number
  /**
   * Orders the items that are due at the same time as they were put. Nodes agree on that order, but not on
   * the numbers.
   */
  readonly sequence: number
}

export interface StoredItem extends Item, Cursor {}

export const compare = (a: Cursor, b: Cursor): number => a.dueMillis - b.dueMillis || a.sequence - b.sequence

export const beforeAll: Cursor = { dueMillis: -Number.MAX_VALUE, sequence: 0 }

/** Short, because every row has it. */
export const toGroupKey = ({ kind, name, state }: Group): string => state[0]! + kind[0]! + name

/**
 * Takes the payload from the item's `record`, because the given one may be a view of a much larger buffer.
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
  /** No item of the store has its id or its key. */
  insert(item: Item): StoredItem
  delete(item: StoredItem): void
  scan(group: Group, after: Cursor, limit: number): ReadonlyArray<StoredItem>
}
