/**
 * Cancels the jobs of one lane (see `Lane.ts`) on the leader, for `RaftNode.cancelLane`. The log knows
 * nothing of lanes, so each job is cancelled by an entry of its own.
 */
import * as Effect from "effect/Effect"
import type { Item } from "./Item.ts"
import * as LaneReport from "./LaneReport.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"

interface Options<E> {
  readonly name: string
  readonly lane: string
  /** The most jobs to cancel. */
  readonly limit: number
  /** Proposes the entry that cancels a job, and returns whether the job was still there. */
  readonly cancel: (job: Item) => Effect.Effect<boolean, E>
}

/** How many entries are proposed at a time, which leaves the leader capacity for its clients. */
const concurrency = 128

/**
 * Cancels the lane's cancellable jobs, whether they are waiting, running or failed, and returns their number.
 *
 * A job may finish before its entry is applied, and then doesn't count. Further jobs are cancelled in its
 * place, because callers take a count below the limit to mean that none is left.
 */
export const cancelJobs = Effect.fnUntraced(function* <E>(
  table: ScheduleTable,
  { cancel, lane, limit, name }: Options<E>
) {
  yield* stopLane(table, name, lane)
  /** No job is tried twice, so the loop runs out of jobs even if `cancel` removes none. */
  const triedIds = new Set<string>()
  const isTarget = (item: Item) =>
    item.isCancellable && !triedIds.has(item.id) && LaneReport.keyOf(table, item) === lane
  let cancelledCount = 0
  while (cancelledCount < limit) {
    const wantedCount = limit - cancelledCount
    const jobs = yield* LaneReport.search(table, { name }, wantedCount, isTarget)
    for (const { id } of jobs) triedIds.add(id)
    const outcomes = yield* Effect.forEach(jobs, cancel, { concurrency })
    cancelledCount += outcomes.filter((wasCancelled) => wasCancelled).length
    const hasFoundAll = jobs.length < wantedCount
    if (hasFoundAll) break
  }
  return cancelledCount
}, Effect.scoped)

/**
 * Keeps the lane from starting jobs until the Scope closes. Cancelling a running job frees its slot, so the
 * lane would otherwise start its next job, which the operator wants to cancel too.
 */
const stopLane = (table: ScheduleTable, name: string, lane: string) => {
  const laneSet = table.laned.get(name)?.leaderState?.laneSet
  return Effect.acquireRelease(
    Effect.sync(() => laneSet?.beginCancellation(lane)),
    () => Effect.sync(() => laneSet?.endCancellation(lane))
  )
}
