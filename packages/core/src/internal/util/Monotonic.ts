/**
 * The monotonic clock, for durations and timeouts. The wall clock may be changed at any time, so it is only
 * for timestamps.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"

/**
 * The reading of a monotonic clock in milliseconds. Only differences between readings are meaningful.
 */
export const millisOf = (clock: Clock.Clock): number => Number(clock.monotonicTimeNanosUnsafe()) / 1_000_000

/**
 * The current reading in milliseconds. Only differences between readings are meaningful.
 */
export const currentMillis: Effect.Effect<number> = Effect.clockWith((clock) =>
  Effect.succeed(millisOf(clock))
)

/**
 * Returns a function that returns `true` for the next `millis` milliseconds. Use it to bound `Effect.retry`,
 * because schedules use the wall clock.
 */
export const within = (millis: number): Effect.Effect<() => boolean> =>
  Effect.clockWith((clock) => {
    const endMillis = millisOf(clock) + millis
    return Effect.succeed(() => millisOf(clock) <= endMillis)
  })
