/**
 * Implements `Admin.retryAllScheduled` and `Admin.cancelAllFailed`, which change many failed timers and jobs
 * with a series of requests. The series is not atomic. If a request fails after some items were changed, the
 * whole operation fails with `OutcomeUnknown`.
 */
import type {
  MachineStatus,
  ScheduledItem,
  ScheduleQuery,
  ScheduleSelector
} from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import { AdminError } from "./AdminError.ts"
import type { FailedChange } from "./Api.ts"

type Change = typeof FailedChange.Type

/** The requests of which the series consists. Each has its own timeout and retries. */
export interface Requests {
  readonly machines: Effect.Effect<ReadonlyArray<MachineStatus>, AdminError>
  readonly listScheduled: (query: ScheduleQuery) => Effect.Effect<ReadonlyArray<ScheduledItem>, AdminError>
  readonly changeFailed: (change: Change) => Effect.Effect<{ readonly count: number }, AdminError>
}

/**
 * How many failed items one request changes. Each takes a log entry of its own, so the number is kept small,
 * to leave the leader time for its clients. It is also the most that the API accepts.
 */
const failedPageSize = 256

/**
 * Retries or cancels the selected failed items, a page at a time, and returns their number. It needs no
 * cursor, because an item that has been changed leaves the list of failed items.
 */
export const changeAll = Effect.fnUntraced(function* (
  { changeFailed, listScheduled, machines }: Requests,
  action: Change["action"],
  selector: ScheduleSelector
): Effect.fn.Return<number, AdminError> {
  if (action === "Cancel" && (selector.name ?? selector.machine) === undefined)
    return yield* new AdminError({
      kind: "Invalid",
      message:
        "Give the name of a command or job, or a state machine, whose failed timers and jobs should be cancelled"
    })
  // If the application is still faulty, new items keep failing, and the pages might never run out. So
  // the loop also ends once it has seen as many items as had failed at its start.
  const failedAtStart = (yield* machines).reduce((sum, { schedule }) => sum + schedule.failed, 0)
  // A retried item may fail again and come back in a later page. These ids keep it from being retried
  // twice.
  const seenIds = new Set<string>()
  let changedCount = 0
  const accountForChanges = (error: AdminError): AdminError => {
    if (changedCount === 0) return error
    // Every other kind of error would tell the caller that nothing has changed.
    const message = `at least ${changedCount} scheduled items were changed, but then: ${error.message}`
    return new AdminError({ kind: "OutcomeUnknown", message })
  }

  while (true) {
    const page = yield* Effect.mapError(
      listScheduled({ ...selector, state: "Failed", limit: failedPageSize }),
      accountForChanges
    )
    const ids = page.map(({ id }) => id).filter((id) => !seenIds.has(id))
    for (const id of ids) seenIds.add(id)
    const { count } = yield* Effect.mapError(changeFailed({ action, ids }), accountForChanges)
    changedCount += count
    const hasMore = ids.length === failedPageSize && seenIds.size < failedAtStart
    if (!hasMore) return changedCount
  }
})
