/**
 * Warns when this node is slow, and says whether its process or its disk is to blame. The node tolerates both
 * without an election, so an operator would otherwise see only slow calls.
 */
import * as Effect from "effect/Effect"
import * as LogThrottle from "../../util/LogThrottle.ts"

/** The minimum time between two warnings about the same cause. */
const quietMillis = 60_000

/**
 * Returns a check for the duration of the slowest write since the previous check. Call it every election
 * timeout. `pausedMillis` returns the sum of all pauses so far.
 */
export const makeWarnings = (
  electionTimeoutMillis: number,
  nowMillis: () => number,
  pausedMillis: () => number
): ((slowestWriteMillis: number) => Effect.Effect<void>) => {
  const throttle = LogThrottle.make(quietMillis)
  const isDue = (cause: string, millis: number) =>
    millis >= electionTimeoutMillis / 2 && throttle(cause, nowMillis()) !== undefined
  let checkedMillis = pausedMillis()

  return Effect.fnUntraced(function* (slowestWriteMillis) {
    const millis = pausedMillis() - checkedMillis
    checkedMillis += millis
    if (isDue("pause", millis))
      yield* Effect.logWarning(
        `This process did not run for at least ${Math.round(millis)} ms. Its event loop was blocked, or it got no CPU time. ` +
          "Look for slow synchronous code, a CPU limit, or an overloaded host"
      )
    if (isDue("disk", slowestWriteMillis))
      yield* Effect.logWarning(
        `The disk is slow: a write to the log took ${Math.round(slowestWriteMillis)} ms, and commands have to wait for these writes. ` +
          "Check the disk's limits, and what else is using it"
      )
  })
}
