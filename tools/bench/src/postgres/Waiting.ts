/**
 * Waits with a time limit, so that a server that hangs ends the benchmark with a message instead of blocking
 * it. The parameter `what` completes that message: "Gave up after two minutes of waiting for …".
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { BenchFailed } from "../Scenario.ts"

/** Runs `effect`, and fails with `BenchFailed` if it takes more than two minutes. */
export const limit = <A, E, R>(what: string, effect: Effect.Effect<A, E, R>) =>
  Effect.timeoutOrElse(effect, {
    duration: "2 minutes",
    orElse: () =>
      Effect.fail(new BenchFailed({ message: `Gave up after two minutes of waiting for ${what}` }))
  })

/** Polls `condition` every 20 ms until it is true, for at most two minutes. */
export const until = <E, R>(what: string, condition: Effect.Effect<boolean, E, R>) =>
  limit(
    what,
    Effect.asVoid(Effect.repeat(condition, { until: (isMet) => isMet, schedule: Schedule.spaced(20) }))
  )
