/**
 * Reads that are waiting for a time slice because other reads are keeping the node busy. They are queued in
 * the same way as commands (see `AdmissionQueue`).
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { Overloaded } from "../errors/Unavailable.ts"
import type * as TimeSlice from "../../util/TimeSlice.ts"
import type { CountRefusals } from "../trace/Refusals.ts"
import { AdmissionQueue } from "./AdmissionQueue.ts"
import { flooded, maxWaitTimeouts } from "./ProposalQueue.ts"

const longWaitMillis = 50

const describeCause = () =>
  "More queries are arriving than this node can answer. Send fewer, make them cheaper, or spread them over the nodes"

export const make = (
  slices: TimeSlice.Shared,
  node: {
    readonly timeoutMillis: number
    readonly nowMillis: () => number
    readonly countRefusals: CountRefusals
  }
) => {
  const { countRefusals, nowMillis } = node
  const waited = { kind: "QueueTimeout", bound: "queryWaitMillis" } as const
  const limit = maxWaitTimeouts * node.timeoutMillis
  const queue = new AdmissionQueue<Deferred.Deferred<void, Overloaded>>((waitedMillis) =>
    countRefusals({ ...waited, limit: waitedMillis }, 1, describeCause)
  )
  let isScheduled = false

  const serve = (): void => {
    for (const mayRun of queue.expire(nowMillis() - limit)) {
      countRefusals({ ...waited, limit }, 1, describeCause)
      Deferred.doneUnsafe(mayRun, Effect.fail(new Overloaded({ ...waited, limit })))
    }
    if (queue.size > 0) Deferred.doneUnsafe(queue.take()!.call, Effect.void)
    isScheduled = queue.size > 0
    if (isScheduled) slices.schedule(serve)
  }

  const wait = Effect.suspend(() => {
    const arrivedMillis = nowMillis()
    if (queue.refusesNew(arrivedMillis)) {
      countRefusals(flooded, 1, describeCause)
      return Effect.fail(flooded)
    }
    const place = queue.add(Deferred.makeUnsafe(), arrivedMillis)
    if (!isScheduled) {
      isScheduled = true
      slices.schedule(serve)
    }
    return Effect.onInterrupt(Deferred.await(place.call), () =>
      Effect.sync(() => queue.abandon(place, nowMillis()))
    )
  })

  return {
    /** Runs `work` in a time slice, unless it has to wait too long. */
    run: <A>(work: () => A): Effect.Effect<A, Overloaded> => slices.run(work, wait),
    /** Whether reads are waiting so long that their callers may give up. */
    isLong: () => queue.size > 0 && nowMillis() - queue.oldest!.arrivedMillis >= longWaitMillis
  }
}
