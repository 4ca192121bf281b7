/**
 * Computes the numbers behind the schedule's alerts, so that one tenant's trouble raises none. A tenant is a
 * lane with a key (see `Lane.ts`). Its jobs may be due for hours because of its limit, or fail because its
 * server is down, and no operator can help that.
 *
 * - `findLongestWaiting`, for `ScheduleOverdue`: a job is never overdue because of its own lane.
 * - `isAlarming`, for `JobKeepsFailing`: tenants' failed attempts count only if they are widespread.
 * - `trackFailedItems`, for `JobsFail`: jobs that are marked as failed don't count if one tenant has them
 *   all.
 *
 * Timers, and jobs whose name has no lanes, always count.
 */
import type { Item } from "./Item.ts"
import { isTenantKey } from "./Lane.ts"
import type { LeaderState } from "./LanedJob.ts"
import { keyOf } from "./LaneReport.ts"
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
export const findLongestWaiting = (table: ScheduleTable): Wait | undefined => {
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

/** A job that its lane would let start, but all of its name's `concurrency` is in use. */
const findWaitForSlot = (table: ScheduleTable, { laneSet }: LeaderState): Wait | undefined => {
  const oldest = laneSet.findOldestWithoutSlot()
  if (oldest === undefined) return undefined
  const item = table.get(oldest.id)
  return item && { item, sinceMillis: oldest.sinceMillis }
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

/** Whether the failed attempts of this pending job count for alerts. */
export const isAlarming = (table: ScheduleTable, item: Item): boolean => {
  const failingLanes = table.laned.get(item.name)?.leaderState?.failingLanes
  return failingLanes?.isWidespread === true || findTenantToBlame(table, item) === undefined
}

/**
 * Returns a gauge for the number of items that are marked as failed. It leaves out each name whose failed
 * jobs can all be blamed on one tenant.
 *
 * That is judged from a sample. One tenant's old failures could fill it and hide all others, so it also has
 * the latest jobs that this node has seen fail, and the latest that has brought down a leader.
 */
export const trackFailedItems = (table: ScheduleTable): (() => number) => {
  // Both maps are by the name of the jobs.
  const latestFailedIds = new Map<string, Array<string>>()
  const latestLeaderKillerId = new Map<string, string>()
  table.onPut((item) => {
    if (item.state !== "Failed" || item.kind !== "Job") return
    if (hasBroughtDownLeader(item)) latestLeaderKillerId.set(item.name, item.id)
    const ids = latestFailedIds.getOrInsert(item.name, [])
    ids.push(item.id)
    if (ids.length > sampleSize) ids.shift()
  })

  const sampleFailedJobs = (name: string): ReadonlyArray<Item> => {
    const oldest = table.scan({ state: "Failed", name }, sampleSize)
    const ids = [latestLeaderKillerId.get(name), ...(latestFailedIds.get(name) ?? [])]
    // An operator may have cancelled or retried these jobs since they failed.
    const latest = ids.filter((id) => id !== undefined).flatMap((id) => table.get(id) ?? [])
    return [...oldest, ...latest.filter(({ state }) => state === "Failed")]
  }

  const isOneTenantToBlame = (name: string): boolean => {
    if (!table.laned.has(name)) return false
    const tenants = new Set(sampleFailedJobs(name).map((item) => findTenantToBlame(table, item)))
    return tenants.size === 1 && !tenants.has(undefined)
  }

  return () => table.totals({ state: "Failed", where: ({ name }) => !isOneTenantToBlame(name) }).count
}

/** The tenant of a job that has failed. There is none to blame if the job has brought down a leader. */
const findTenantToBlame = (table: ScheduleTable, item: Item): string | undefined => {
  if (hasBroughtDownLeader(item)) return undefined
  const key = keyOf(table, item)
  return isTenantKey(key) ? key : undefined
}

/** This reads the last error, because `crashes` is reset when an item is marked as failed. */
const hasBroughtDownLeader = ({ lastError }: Item): boolean =>
  typeof lastError === "object" && (lastError.code === "Crashed" || lastError.code === "Deposed")
