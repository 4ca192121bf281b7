/**
 * Lets a test on a `TestClock` do real I/O, and still run the same way each time
 * (docs/decisions/test-kit.md). This is the part of `TestClockMover` behind `RaftTest.holdClock`. The _mover_
 * is the fiber that advances the clock.
 *
 * An effect that may do real I/O is _held_. Before it begins, it waits for a _permit_, which the mover gives
 * to one effect at a time, when no fiber is ready. While that effect waits for something outside of Effect,
 * such as a promise, the mover neither advances the clock nor gives another permit. So the speed of the I/O
 * affects neither the virtual time nor the order of events. When the effect waits for the clock or for
 * another fiber instead, the mover continues as usual.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { afterEachSleep, type Time, watchOutsideWaits } from "./Time.ts"

export interface Holds {
  readonly hold: Time["hold"]
  /** Whether a held effect is waiting for a promise or an `Effect.callback`. */
  readonly isWaitingOutside: () => boolean
  /** Whether a held effect is waiting for its permit. */
  readonly wantsPermit: () => boolean
  /** Gives a permit to the effect that has waited longest, if there is one. */
  readonly givePermit: () => void
}

/**
 * `wakeMover` is called whenever a held effect begins to wait for a permit or for I/O. It must make the mover
 * run until those waits are over, even if the test is not waiting for anything.
 */
export const make = (wakeMover: () => void): Holds => {
  /**
   * The permits that have been requested but not yet given, oldest first. Opening a latch gives its permit.
   */
  const requestedPermits = new Set<Latch.Latch>()
  /**
   * For each held effect in progress, the set of its fibers that are waiting for I/O. The set is dropped when
   * the effect ends. A fiber that outlives the effect may listen for events forever, and must not stop the
   * clock for good.
   */
  const waitingFibersOfHolds = new Set<Set<unknown>>()

  const awaitPermit = Effect.suspend(() => {
    const permit = Latch.makeUnsafe()
    requestedPermits.add(permit)
    wakeMover()
    return Effect.ensuring(
      permit.await,
      Effect.sync(() => requestedPermits.delete(permit))
    )
  })

  const hold: Holds["hold"] = (effect) =>
    Clock.clockWith((clock) => {
      const waitingFibers = new Set<unknown>()
      const supervisor = watchOutsideWaits({
        onBegin: (fiber) => {
          waitingFibers.add(fiber)
          wakeMover()
        },
        onEnd: (fiber) => waitingFibers.delete(fiber)
      })
      waitingFibersOfHolds.add(waitingFibers)
      return Effect.andThen(awaitPermit, effect).pipe(
        Effect.withSupervisor(supervisor),
        // The effect needs a new permit after each sleep. Otherwise two held effects that wake at the same
        // time would have I/O in progress together, which could finish in either order.
        Effect.provideService(Clock.Clock, afterEachSleep(clock, awaitPermit)),
        Effect.ensuring(Effect.sync(() => waitingFibersOfHolds.delete(waitingFibers)))
      )
    })

  return {
    hold,
    isWaitingOutside: () =>
      waitingFibersOfHolds.size > 0 && Array.from(waitingFibersOfHolds).some((fibers) => fibers.size > 0),
    wantsPermit: () => requestedPermits.size > 0,
    givePermit: () => {
      const [oldest] = requestedPermits
      if (oldest === undefined) return
      requestedPermits.delete(oldest)
      oldest.openUnsafe()
    }
  }
}
