/**
 * Finds the item that has been overdue longest, for the node's status and the alert `ScheduleOverdue`.
 *
 * A job is never overdue because of its own lane (see `Lane.ts`). A tenant's jobs may be due for hours
 * because of its limit or rate, or behind its jobs of a higher priority, and no operator can help that. So a
 * job with a lane counts only while it waits for something that all lanes share.
 */
import type { Item } from "./Item.ts"
import type { LeaderState } from "./LanedJob.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"

/** A name can have millions of jobs, so only this many are examined. */
const sampleSize = 100

interface Wait {
  readonly item: Item
  /** From when the item counts as overdue, in the log's time. This may lie in the future. */
  readonly sinceMillis: number
}

/**
 * The item that has been overdue longest, or else will be first. Paused names are left out. So are names with
 * lanes on a follower, which can't know why their jobs wait.
 */
export const find = (table: ScheduleTable): Wait | undefined => {
  const waits = [findFirstWithoutLanes(table)]
  for (const { leaderState, name } of table.laned.values()) {
    if (leaderState === undefined || table.pauses.has(name)) continue
    waits.push(
      findWaitForSlot(table, leaderState),
      findWaitOutsideLanes(table, name, leaderState),
      findWaitForRoom(table, name, leaderState)
    )
  }
  return waits.filter((wait) => wait !== undefined).toSorted((a, b) => a.sinceMillis - b.sinceMillis)[0]
}

const findFirstWithoutLanes = (table: ScheduleTable): Wait | undefined => {
  const where = ({ name }: Pick<Item, "name">) => !table.pauses.has(name) && !table.laned.has(name)
  const [item] = table.scan({ state: "Pending", where }, 1)
  return item && { item, sinceMillis: item.dueMillis }
}

/**
 * The oldest job that its lane would start next, but all of its name's `concurrency` is in use.
 *
 * The wait counts from the start of the whole name's backlog. A clock for each lane would not do: a lane with
 * a rate rests after each start, which would reset its clock.
 */
const findWaitForSlot = (table: ScheduleTable, { laneSet }: LeaderState): Wait | undefined => {
  const backlog = laneSet.sampleBacklog(sampleSize)
  if (backlog === undefined) return undefined
  const [oldest] = backlog.nextJobs.toSorted((a, b) => a.dueMillis - b.dueMillis)
  const item = oldest && table.get(oldest.id)
  return item && { item, sinceMillis: Math.max(item.dueMillis, backlog.sinceMillis) }
}

/**
 * A job that is neither in its lane nor waiting after a `RetryAfter`. If it is due, something else holds it
 * back, such as the quota.
 */
const findWaitOutsideLanes = (
  table: ScheduleTable,
  name: string,
  { freeWaits, laneSet }: LeaderState
): Wait | undefined => {
  const sample = table.scan({ state: "Pending", name }, sampleSize)
  const item = sample.find(({ id }) => !laneSet.has(id) && !freeWaits.isWaiting(id))
  return item && { item, sinceMillis: item.dueMillis }
}

/** A full `LaneSet` holds up the later jobs of all tenants. The name's oldest job stands in for those. */
const findWaitForRoom = (table: ScheduleTable, name: string, { laneSet }: LeaderState): Wait | undefined => {
  if (laneSet.fullSinceMillis === undefined) return undefined
  const [item] = table.scan({ state: "Pending", name }, 1)
  return item && { item, sinceMillis: laneSet.fullSinceMillis }
}
