/**
 * The commands and jobs that a state machine has scheduled. Like the sessions, the table depends only on the log, is the same
 * on every node, and is part of every snapshot. It may have millions of items, so every read has a limit.
 */
import * as Bytes from "effect/Bytes"
import { decodeItem, encodeItem, type Group, type Item, recordLength, sizeOf } from "./Item.ts"
import { beforeAll, compare, type Cursor, type StoredItem, toGroupKey } from "./ItemStore.ts"
import { MemoryStore } from "./MemoryStore.ts"

/** The size of all records of one machine. A constant, because every node must reject the same commands. */
export const maxTableBytes = 8 * 1024 * 1024

/** Selects the items that match all of its fields. */
export interface Filter {
  readonly state?: Group["state"] | undefined
  readonly kind?: Group["kind"] | undefined
  readonly name?: string | undefined
  readonly where?: ((group: Group) => boolean) | undefined
}

export const matches = (group: Group, { kind, name, state, where }: Filter): boolean =>
  (state === undefined || state === group.state) &&
  (kind === undefined || kind === group.kind) &&
  (name === undefined || name === group.name) &&
  (where === undefined || where(group))

interface Totals {
  count: number
  bytes: number
}

/** Is called while an entry is applied, and must not change the table. */
type Listener = (item: StoredItem) => void

const pageSize = 256

export class ScheduleTable {
  private store = new MemoryStore()
  /** Has no empty groups. */
  private readonly byGroup = new Map<string, Group & Totals>()
  private readonly putListeners = new Set<Listener>()
  private readonly removeListeners = new Set<Listener>()
  /** The number of all items, pending or failed. */
  size = 0
  /** The sum of their {@link sizeOf}. */
  bytes = 0

  get(id: string): StoredItem | undefined {
    return this.size === 0 ? undefined : this.store.get(id)
  }

  withKey(key: string): StoredItem | undefined {
    return this.size === 0 ? undefined : this.store.withKey(key)
  }

  /** The groups that have items, in an order that may differ between nodes. */
  groups(filter: Filter = {}): ReadonlyArray<Group & Readonly<Totals>> {
    return Array.from(this.byGroup.values()).filter((group) => matches(group, filter))
  }

  totals(filter: Filter): Totals {
    const totals = { count: 0, bytes: 0 }
    for (const { bytes, count } of this.groups(filter)) {
      totals.count += count
      totals.bytes += bytes
    }
    return totals
  }

  /** The first items by their due time, in the same order on every node. To continue, pass the last one as `after`. */
  scan(filter: Filter, limit: number, after: Cursor = beforeAll): ReadonlyArray<StoredItem> {
    return this.groups(filter)
      .flatMap((group) => this.store.scan(group, after, limit))
      .sort(compare)
      .slice(0, limit)
  }

  /** Continues {@link scan} for as long as the caller reads. */
  *iterate(filter: Filter): Generator<StoredItem> {
    let page = this.scan(filter, pageSize)
    while (page.length > 0) {
      yield* page
      page = this.scan(filter, pageSize, page.at(-1))
    }
  }

  /** Updates the item with the same id, or adds it. Another item with the same key is removed. */
  put(item: Item): void {
    const previous = this.get(item.id)
    if (previous !== undefined) this.delete(previous)
    this.add(item)
  }

  /** {@link put} for an item whose id is new, which saves a lookup. */
  add(item: Item): void {
    if (item.key !== undefined) this.cancel(item.key)
    const stored = this.store.insert(item)
    this.count(item, 1, sizeOf(item))
    for (const listener of this.putListeners) listener(stored)
  }

  cancel(key: string): void {
    this.remove(this.withKey(key))
  }

  /** Removes the item with this id, if there is one. */
  remove(item: Pick<Item, "id"> | undefined): void {
    const stored = item && this.get(item.id)
    if (stored === undefined) return
    this.delete(stored)
    for (const listener of this.removeListeners) listener(stored)
  }

  /** Calls `listener` for each new or updated item, until the returned function is called. */
  onPut(listener: Listener): () => void {
    this.putListeners.add(listener)
    return () => void this.putListeners.delete(listener)
  }

  /** The same for each item that is removed, or replaced through its key. An update or a restore does not count. */
  onRemove(listener: Listener): () => void {
    this.removeListeners.add(listener)
    return () => void this.removeListeners.delete(listener)
  }

  toSection(): Uint8Array {
    return Bytes.concat(Array.from(this.store.byId.values(), encodeItem))
  }

  /** Replaces the table with the result of {@link toSection}. Throws if the bytes are invalid. */
  restore(section: Uint8Array): void {
    this.store = new MemoryStore()
    this.byGroup.clear()
    this.size = 0
    this.bytes = 0
    for (let rest = section; rest.byteLength > 0; rest = rest.subarray(recordLength(rest))) {
      const item = decodeItem(rest.subarray(0, recordLength(rest)))
      if (this.get(item.id) !== undefined)
        throw new RangeError(`a second item with the id ${item.id} is invalid`)
      this.add(item)
    }
  }

  private delete(item: StoredItem): void {
    this.store.delete(item)
    this.count(item, -1, -sizeOf(item))
  }

  private count(group: Group, count: number, bytes: number): void {
    const { kind, name, state } = group
    const key = toGroupKey(group)
    const totals = this.byGroup.get(key) ?? { state, kind, name, count: 0, bytes: 0 }
    totals.count += count
    totals.bytes += bytes
    if (totals.count === 0) this.byGroup.delete(key)
    else this.byGroup.set(key, totals)
    this.size += count
    this.bytes += bytes
  }
}
