/**
 * Real I/O beside a `TestClock` (docs/decisions/test-kit.md).
 *
 * A held effect begins with a _permit_, which the mover gives to one effect at a time, when no fiber is
 * ready. While that effect waits for something outside, such as a promise, the mover does nothing else. So
 * the speed of the I/O decides neither the time nor the order of events. When the effect waits for the clock
 * or for another fiber instead, the mover continues as usual.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { afterEachSleep, type Time, watchOutsideWaits } from "./Time.ts"

export interface Holds {
  readonly hold: Time["hold"]
  readonly isWaitingOutside: () => boolean
  readonly wantsPermit: () => boolean
  /** Lets the effect continue that has waited longest for its permit. */
  readonly givePermit: () => void
}

/** `wake` makes the mover run until the current moment is over. */
export const make = (wake: () => void): Holds => {
  const permits = new Set<Latch.Latch>()
  /**
   * For each held effect, its fibers that wait outside. A fiber that outlives the effect no longer counts,
   * since it may listen forever.
   */
  const held = new Set<Set<unknown>>()

  const awaitPermit = Effect.suspend(() => {
    const permit = Latch.makeUnsafe()
    permits.add(permit)
    wake()
    return Effect.ensuring(
      permit.await,
      Effect.sync(() => permits.delete(permit))
    )
  })

  const hold: Holds["hold"] = (effect) =>
    Clock.clockWith((clock) => {
      const waiting = new Set<unknown>()
      const supervisor = watchOutsideWaits({
        onBegin: (fiber) => (waiting.add(fiber), wake()),
        onEnd: (fiber) => waiting.delete(fiber)
      })
      held.add(waiting)
      return Effect.andThen(awaitPermit, effect).pipe(
        Effect.withSupervisor(supervisor),
        Effect.provideService(Clock.Clock, afterEachSleep(clock, awaitPermit)),
        Effect.ensuring(Effect.sync(() => held.delete(waiting)))
      )
    })

  return {
    hold,
    isWaitingOutside: () => held.size > 0 && Array.from(held).some((waiting) => waiting.size > 0),
    wantsPermit: () => permits.size > 0,
    givePermit: () => {
      const [permit] = permits
      if (permit !== undefined && permits.delete(permit)) permit.openUnsafe()
    }
  }
}
