/**
 * The reads of callers that wait for a time slice, because other reads keep the node busy. They follow the same rule as
 * commands (see `AdmissionQueue`).
 */
import * as Effect from "effect/Effect"
import { Overloaded } from "../../../RaftError.ts"
import type * as TimeSlice from "../../util/TimeSlice.ts"
import type { CountRefusals } from "../trace/Refusals.ts"
import { AdmissionQueue } from "./AdmissionQueue.ts"

export interface ReadQueue {
  /** Runs `work` in a time slice, unless it has to wait for too long. */
  readonly run: <A>(work: () => A) => Effect.Effect<A, Overloaded>
  /** Whether reads wait for so long that their callers may give up. */
  readonly isLong: () => boolean
}

const longWaitMillis = 50

const describeCause = () =>
  "More queries arrive than this node can answer. Send fewer, make them cheaper, or spread them over the nodes"

export const make = (
  slices: TimeSlice.Shared,
  node: {
    readonly timeoutMillis: number
    readonly nowMillis: () => number
    readonly countRefusals: CountRefusals
  }
): ReadQueue => {
  const queue = new AdmissionQueue<undefined>(node.timeoutMillis)

  // A refusal takes next to no time, so all overdue reads learn of it in the next slice.
  const wait = (awaitSlice: Effect.Effect<void>): Effect.Effect<void, Overloaded> => {
    const place = queue.add(undefined, node.nowMillis())
    const onInterrupt = () => Effect.sync(() => void queue.onAbandoned(place, node.nowMillis()))
    return Effect.flatMap(Effect.onInterrupt(awaitSlice, onInterrupt), () => {
      const nowMillis = node.nowMillis()
      queue.takeOverdue(nowMillis)
      if (queue.remove(place)) return Effect.sync(() => queue.onAnswered())
      const limit = Math.round(queue.waitLimitMillis(nowMillis))
      const reason = new Overloaded({ bound: "queryWaitMillis", limit })
      node.countRefusals(reason, 1, describeCause)
      return Effect.fail(reason)
    })
  }

  return {
    run: (work) => slices.run(work, wait),
    isLong: () => queue.size > 0 && node.nowMillis() - queue.peek()!.arrivedMillis >= longWaitMillis
  }
}
