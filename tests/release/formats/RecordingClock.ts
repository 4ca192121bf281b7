/**
 * Lets recordings be made and read at a fixed date. They contain timers, idempotency keys and failed jobs,
 * which all expire. With today's date, a node that starts on an old recording would drop or run them at
 * once.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"

/**
 * Runs an effect with a clock that shows `time` (in ISO format) at first, and then advances at real speed.
 * Sleeps and the monotonic time are those of the real clock.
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
