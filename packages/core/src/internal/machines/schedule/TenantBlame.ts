/**
 * Decides whether failures are the trouble of a single tenant, which is a lane with a key (see `Lane.ts`). A
 * tenant's jobs may fail because its server is down. No operator can help that, so it must raise no alert.
 */
import type { Item } from "./Item.ts"
import { isTenantKey } from "./Lane.ts"
import { keyOf } from "./LaneReport.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"

/**
 * Whether these jobs, which have failed, all belong to the same tenant. A job that has brought down a leader
 * harms everyone, so it never passes for its tenant's trouble.
 */
export const isOneTenantToBlame = (table: ScheduleTable, jobs: ReadonlyArray<Item>): boolean => {
  if (jobs.some(hasBroughtDownLeader)) return false
  const keys = Array.from(new Set(jobs.map((job) => keyOf(table, job))))
  return keys.length === 1 && isTenantKey(keys[0])
}

/**
 * Whether the failed attempts of this pending job count for the alert `JobKeepsFailing`. Those of a tenant
 * count only while other lanes fail too (see `FailingLanes.ts`).
 */
export const isAlarming = (table: ScheduleTable, job: Item): boolean => {
  const failingLanes = table.laned.get(job.name)?.leaderState?.failingLanes
  return failingLanes?.isWidespread === true || !isOneTenantToBlame(table, [job])
}

/**
 * Whether the leader has crashed or was voted out during the job's last attempt, as happens if a handler
 * exhausts the memory or blocks the event loop. This reads the last error, because `crashes` is reset when an
 * item is marked as failed.
 */
export const hasBroughtDownLeader = ({ lastError }: Item): boolean =>
  typeof lastError === "object" && (lastError.code === "Crashed" || lastError.code === "Deposed")
