/** The parts of `Admin` that concern a single lane of jobs. */
import type { MachineStatus, ScheduledItem } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import { AdminError } from "./AdminError.ts"

/** The most jobs that `RaftNode.cancelLane` removes in one call. */
const maxCancelledPerRequest = 10_000

/**
 * Fails unless all listed items are in the requested lane. A node of a release without lanes ignores that
 * parameter of the URL, so `Admin.cancelAllFailed` would otherwise remove the failed jobs of every lane.
 */
export const checkListed = (
  items: ReadonlyArray<ScheduledItem>,
  lane: string | undefined
): Effect.Effect<ReadonlyArray<ScheduledItem>, AdminError> =>
  lane === undefined || items.every((item) => item.lane === lane)
    ? Effect.succeed(items)
    : Effect.fail(
        new AdminError({
          kind: "Refused",
          message: "The node has ignored the lane. Upgrade it to a release of effect-raft that has lanes"
        })
      )

/**
 * Repeats `cancelSome` until the lane is empty, and returns the number of cancelled jobs. New jobs may keep
 * arriving, so it also ends once it has cancelled as many as were scheduled at its start.
 */
export const cancelAll = Effect.fnUntraced(function* (
  machines: Effect.Effect<ReadonlyArray<MachineStatus>, AdminError>,
  cancelSome: Effect.Effect<{ readonly count: number }, AdminError>
): Effect.fn.Return<number, AdminError> {
  const scheduledAtStart = (yield* machines).reduce((sum, { schedule }) => sum + schedule.count, 0)
  let cancelledCount = 0
  const accountForChanges = (error: AdminError): AdminError => {
    if (cancelledCount === 0) return error
    // Every other kind of error would tell the caller that nothing has changed.
    const message = `at least ${cancelledCount} jobs were cancelled, but then: ${error.message}`
    return new AdminError({ kind: "OutcomeUnknown", message })
  }

  while (true) {
    const { count } = yield* Effect.mapError(cancelSome, accountForChanges)
    cancelledCount += count
    if (count < maxCancelledPerRequest || cancelledCount >= scheduledAtStart) return cancelledCount
  }
})
