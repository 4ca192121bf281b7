/** Describes a machine's schedule for its status, its metrics and operators. */
import type { ScheduledItem, ScheduleStatus } from "../model/RaftStatus.ts"
import type { Item } from "./Item.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"
import type { Machine } from "../machine/Machine.ts"

export interface Sources {
  readonly machine: Machine
  readonly table: ScheduleTable
}

const describe = ({ machine }: Sources, item: Item): ScheduledItem => ({
  id: item.id,
  machine: machine.name,
  name: item.name,
  kind: item.kind,
  key: item.key ?? null,
  dueMillis: item.dueMillis,
  cancellable: item.isCancellable,
  attempts: item.attempts,
  lastError: item.lastError ?? null
})

/** Items are due by the log's time, which may differ from the wall clock. */
export const status = (sources: Sources, logMillis: number): ScheduleStatus => {
  const { table } = sources
  let [oldest, worst]: Array<Item | undefined> = []
  let [failing, mostAttempts] = [0, 0]
  for (const item of table.scan({ state: "Pending" }, 100)) {
    if (item.dueMillis < (oldest?.dueMillis ?? logMillis)) oldest = item
    const attempts = item.kind === "Job" ? item.attempts : 0
    if (attempts > 0) failing += 1
    if (attempts > mostAttempts) [worst, mostAttempts] = [item, attempts]
  }
  return {
    count: table.size,
    bytes: table.bytes,
    overdueMillis: oldest === undefined ? 0 : Math.ceil(logMillis - oldest.dueMillis),
    oldestOverdue: oldest === undefined ? null : describe(sources, oldest),
    failingJobs: failing,
    mostFailed: worst === undefined ? null : describe(sources, worst)
  }
}

/** The first items by their due time. */
export const list = (sources: Sources, limit: number): ReadonlyArray<ScheduledItem> =>
  sources.table.scan({}, limit).map((item) => describe(sources, item))
