/**
 * A timeout for waiting in another process's queue.
 *
 * Each group dials its own connections, and a busy peer answers them roughly in order. A dial that gave up
 * would still cost the peer its work, and the next one would start at the back of the queue. So a wait starts
 * its time again whenever an earlier one is answered. Later ones don't count, so every wait is bounded, and a
 * silent peer or a lost connection costs only the plain timeout.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"

export type QueueTimeout = ReturnType<typeof make>

export const make = (millis: number) => {
  /** Oldest first. */
  const waits: Array<{ readonly queue: string; readonly moved: Latch.Latch }> = []

  return <A, E, R, E2>(queue: string, answer: Effect.Effect<A, E, R>, onTimeout: () => E2) =>
    Effect.acquireUseRelease(
      Effect.sync(() => {
        const wait = { queue, moved: Latch.makeUnsafe() }
        waits.push(wait)
        return wait
      }),
      (wait) => {
        const extendLaterWaits = Effect.suspend(() => {
          const later = waits.slice(waits.indexOf(wait) + 1).filter((other) => other.queue === queue)
          return Effect.forEach(later, ({ moved }) => moved.release, { discard: true })
        })
        const timeOut = Effect.timeoutOption(wait.moved.await, millis).pipe(
          Effect.repeat({ while: Option.isSome }),
          Effect.andThen(Effect.failSync(onTimeout))
        )
        return answer.pipe(
          Effect.tap(extendLaterWaits),
          Effect.tapError(() => extendLaterWaits),
          Effect.raceFirst(timeOut)
        )
      },
      (wait) => Effect.sync(() => void waits.splice(waits.indexOf(wait), 1))
    )
}
