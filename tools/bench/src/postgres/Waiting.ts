/** Bounded waits, so that a subject that hangs ends the benchmark with a message. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { BenchFailed } from "../Scenario.ts"

/** Fails if `effect` takes more than two minutes. `what` completes "waiting for". */
export const limit = <A, E, R>(what: string, effect: Effect.Effect<A, E, R>) =>
  Effect.timeoutOrElse(effect, {
    duration: "2 minutes",
    orElse: () =>
      Effect.fail(new BenchFailed({ message: `Gave up after two minutes of waiting for ${what}` }))
  })

/** Polls `condition` until it is true. */
export const until = <E, R>(what: string, condition: Effect.Effect<boolean, E, R>) =>
  limit(
    what,
    Effect.asVoid(Effect.repeat(condition, { until: (isMet) => isMet, schedule: Schedule.spaced(20) }))
  )
