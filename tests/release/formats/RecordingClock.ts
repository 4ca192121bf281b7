import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"

/**
 * Runs with a real clock that is set to `time`. Timers, keys and failed jobs expire, so today's date must not
 * count.
 */
export const startingAt =
  (time: string) =>
  <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Clock.clockWith((real) => {
      const offsetMillis = Date.parse(time) - real.currentTimeMillisUnsafe()
      const millis = () => real.currentTimeMillisUnsafe() + offsetMillis
      const nanos = () => real.currentTimeNanosUnsafe() + BigInt(offsetMillis) * 1_000_000n
      return Effect.provideService(effect, Clock.Clock, {
        currentTimeMillisUnsafe: millis,
        currentTimeMillis: Effect.sync(millis),
        currentTimeNanosUnsafe: nanos,
        currentTimeNanos: Effect.sync(nanos),
        monotonicTimeNanosUnsafe: () => real.monotonicTimeNanosUnsafe(),
        monotonicTimeNanos: real.monotonicTimeNanos,
        sleep: (duration) => real.sleep(duration)
      })
    })
