/** The schedule as it will be after the commands of a batch that were evaluated so far. The replicated table does not change. */
import type { PlannedTable } from "../schedule/Planner.ts"
import { type Item, sizeOf } from "../schedule/Item.ts"
import type { ScheduleTable } from "../schedule/ScheduleTable.ts"

export class PlannedSchedule implements PlannedTable {
  private readonly table: ScheduleTable
  private readonly addedByKey = new Map<string, Item>()
  /** The ids of the items removed from the table. Added items are not listed, because their ids are not final. */
  private readonly removed = new Set<string>()
  bytes: number

  constructor(table: ScheduleTable) {
    this.table = table
    this.bytes = table.bytes
  }

  get(id: string): Item | undefined {
    return this.unlessRemoved(this.table.get(id))
  }

  withKey(key: string): Item | undefined {
    return this.addedByKey.get(key) ?? this.unlessRemoved(this.table.withKey(key))
  }

  add(item: Item): void {
    if (item.key !== undefined) {
      this.cancel(item.key)
      this.addedByKey.set(item.key, item)
    }
    this.bytes += sizeOf(item)
  }

  cancel(key: string): void {
    const item = this.withKey(key)
    if (item !== undefined) this.remove(item)
  }

  remove(item: Item): void {
    if (item.key === undefined || !this.addedByKey.delete(item.key)) this.removed.add(item.id)
    this.bytes -= sizeOf(item)
  }

  private unlessRemoved(item: Item | undefined): Item | undefined {
    return item !== undefined && this.removed.has(item.id) ? undefined : item
  }
}
