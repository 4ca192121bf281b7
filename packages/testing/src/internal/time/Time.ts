/**
 * Virtual time as the test kit sees it: one mover, and any number of fibers that wait for it.
 *
 * A _moment_ is everything that happens at one reading of the clock. It ends when no fiber is ready and no
 * timer is due. Waits are examined only then, so each ends at the moment at which its condition holds, and
 * never sees that moment half done.
 */
import type * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Supervisor from "effect/Supervisor"

export interface Time {
  /** Waits until `holds` returns true, but at most `withinMillis`. Returns whether it holds. */
  readonly until: (holds: () => boolean, withinMillis: number) => Effect.Effect<boolean>
  readonly advance: (duration: Duration.Input) => Effect.Effect<void>
  /** The clock stands still while this effect, or a fiber that it forks, is ready to run. */
  readonly track: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
  /**
   * Runs an effect that may do real I/O (see `Holds`). A simulation cannot wait for that, and runs the effect
   * as it is.
   */
  readonly hold: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
}

/** The time of a runtime that moves its own clock. Without one, the kit moves the `TestClock`. */
export const OfRuntime = Context.Reference<Time | undefined>("@effect-raft/testing/Time", {
  defaultValue: () => undefined
})

export interface Wait {
  /** `undefined` if only the deadline ends this wait. */
  readonly holds: (() => boolean) | undefined
  readonly deadlineMillis: number
  readonly resume: (result: Effect.Effect<boolean>) => void
}

/**
 * Ends the waits that are over, and returns whether there were any. Call it at the end of a moment. Those
 * with a condition come first, and the others in a later call, so that `advance` includes all that happens at
 * its last moment.
 */
export const endWaits = (waits: Set<Wait>, nowMillis: number): boolean =>
  endSome(waits, nowMillis, true) || endSome(waits, nowMillis, false)

const endSome = (waits: Set<Wait>, nowMillis: number, hasCondition: boolean): boolean => {
  let hasEnded = false
  // A fiber that is resumed runs at once. The waits that it adds must not be examined before its work is
  // done.
  for (const wait of Array.from(waits)) {
    if (!waits.has(wait) || (wait.holds !== undefined) !== hasCondition) continue
    const result = examine(wait, nowMillis)
    if (result === undefined) continue
    hasEnded = true
    waits.delete(wait)
    wait.resume(result)
  }
  return hasEnded
}

/** A condition that throws fails the fiber that waits for it, and not the mover. */
const examine = ({ deadlineMillis, holds }: Wait, nowMillis: number): Effect.Effect<boolean> | undefined => {
  try {
    if (holds?.() === true) return Effect.succeed(true)
  } catch (defect) {
    return Effect.die(defect)
  }
  return nowMillis >= deadlineMillis ? Effect.succeed(false) : undefined
}

/** The same clock, but each sleep is followed by `next`. */
export const afterEachSleep = (clock: Clock.Clock, next: Effect.Effect<void>): Clock.Clock => ({
  currentTimeMillis: clock.currentTimeMillis,
  currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe(),
  currentTimeNanos: clock.currentTimeNanos,
  currentTimeNanosUnsafe: () => clock.currentTimeNanosUnsafe(),
  monotonicTimeNanos: clock.monotonicTimeNanos,
  monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe(),
  sleep: (duration) => Effect.andThen(clock.sleep(duration), next)
})

/**
 * The options of the kit's own `Effect.callback`s, which {@link watchOutsideWaits} must not take for promises.
 */
export const inside = { blockedOn: {} }

/**
 * Reports the waits for something outside of Effect: a promise or an `Effect.callback`. Effect names the
 * Deferred, Queue, Latch or fiber that any other wait is for. `onEnd` is called for those other waits too.
 */
export const watchOutsideWaits = (on: {
  readonly onBegin: (fiber: Fiber.Fiber<unknown, unknown>) => void
  readonly onEnd: (fiber: unknown) => void
}): Supervisor.Supervisor => ({
  onStart: constVoid,
  onEnd: constVoid,
  onBlock: (fiber, blockedOn) => (blockedOn === undefined ? on.onBegin(fiber) : undefined),
  onUnblock: on.onEnd
})

/** Adds a Supervisor to these services, and keeps the one that they may have already. */
export const addSupervisor = (
  services: Context.Context<never>,
  added: Supervisor.Supervisor
): Context.Context<never> => {
  const existing = Context.get(services, Supervisor.Supervisor)
  return Context.add(services, Supervisor.Supervisor, existing ? Supervisor.combine(existing, added) : added)
}

/** Fibers run without end, while no time passes. */
export class Endless extends Error {
  override readonly name = "Endless"

  constructor(steps: number, nowMillis: number) {
    super(
      `The clock cannot advance past ${nowMillis} ms, because fibers have run ${steps} steps without waiting for it. ` +
        `A call takes no virtual time unless a link or a disk has a delay, so add an Effect.sleep to any loop of calls`
    )
  }
}
