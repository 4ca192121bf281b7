/**
 * Counts the items that are marked as failed, for the alert `JobsFail`. The count leaves out each name whose
 * failed jobs are all the trouble of one tenant (see `TenantBlame.ts`).
 *
 * A name can have millions of failed jobs, so that is judged from a sample. The table yields the oldest
 * failures, but one tenant's could fill the sample and hide all later ones. So the gauge also watches the
 * table, and remembers recent failures.
 */
import * as Effect from "effect/Effect"
import type { Item } from "./Item.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"
import { hasBroughtDownLeader, isOneTenantToBlame } from "./TenantBlame.ts"

/** How many of a name's oldest failures are examined, and how many of its latest. */
const sampleSize = 100

/** Returns the function that reads the gauge. It watches the table until the Scope closes. */
export const make = Effect.fnUntraced(function* (table: ScheduleTable) {
  const recentByName = new Map<string, RecentFailures>()
  const stopListening = table.onPut((item) => {
    if (item.state !== "Failed" || item.kind !== "Job") return
    recentByName.getOrInsertComputed(item.name, () => new RecentFailures()).add(item)
  })
  yield* Effect.addFinalizer(() => Effect.sync(stopListening))

  const sampleFailedJobs = (name: string): ReadonlyArray<Item> => {
    const oldest = table.scan({ state: "Failed", name }, sampleSize)
    const recent = recentByName.get(name)?.findStillFailed(table) ?? []
    return [...oldest, ...recent]
  }

  const isLeftOut = (name: string): boolean =>
    table.laned.has(name) && isOneTenantToBlame(table, sampleFailedJobs(name))

  return (): number => table.totals({ state: "Failed", where: ({ name }) => !isLeftOut(name) }).count
})

/** The jobs of one name that this node has most recently seen fail. */
class RecentFailures {
  private readonly latestIds: Array<string> = []
  /**
   * The latest job that has brought down a leader. One such job is enough to raise the alert, so it is kept
   * apart, where a tenant's ordinary failures can't push it out.
   */
  private leaderKillerId: string | undefined

  add(job: Item): void {
    this.latestIds.push(job.id)
    if (this.latestIds.length > sampleSize) this.latestIds.shift()
    if (hasBroughtDownLeader(job)) this.leaderKillerId = job.id
  }

  /** Leaves out the jobs that have been cancelled or retried since they failed. */
  findStillFailed(table: ScheduleTable): ReadonlyArray<Item> {
    const ids = this.leaderKillerId === undefined ? this.latestIds : [this.leaderKillerId, ...this.latestIds]
    return ids.flatMap((id) => table.get(id) ?? []).filter(({ state }) => state === "Failed")
  }
}
