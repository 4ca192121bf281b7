/**
 * The interface through which the test kit waits on virtual time, and the code that its two implementations
 * share. `TestClockMover` implements it on Effect's `TestClock`, and `VirtualRuntime` on the clock of a
 * simulation.
 *
 * Fibers never advance the clock themselves. They register a _wait_, which is a deadline and usually a
 * condition. A single _mover_ advances the clock from timer to timer, and resumes the fibers whose waits are
 * over.
 *
 * A _moment_ is everything that happens at one reading of the clock. It ends when no fiber is ready and no
 * timer is due. The mover examines the waits only then. So each wait ends at the first moment after which its
 * condition holds, and no condition sees a moment half done.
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
  /** Waits until this much virtual time has passed. */
  readonly advance: (duration: Duration.Input) => Effect.Effect<void>
  /** Runs an effect, and keeps the clock still whenever it, or a fiber that it forks, is ready to run. */
  readonly track: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
  /**
   * Runs an effect that may do real I/O, and keeps the clock still during that I/O (see `Holds`). A
   * simulation cannot wait for real I/O, so it runs the effect unchanged.
   */
  readonly hold: <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
}

/**
 * The `Time` of a runtime that moves its own clock, which is `VirtualRuntime`. If it is `undefined`, the kit
 * moves the `TestClock`.
 */
export const OfRuntime = Context.Reference<Time | undefined>("@effect-raft/testing/Time", {
  defaultValue: () => undefined
})

/** A pending wait for a condition, a deadline or both. */
export interface Wait {
  /** The condition, or `undefined` if only the deadline ends this wait. */
  readonly holds: (() => boolean) | undefined
  readonly deadlineMillis: number
  /** Continues the waiting fiber, with `true` if the condition holds, and `false` at the deadline. */
  readonly resume: (result: Effect.Effect<boolean>) => void
}

/**
 * Ends the waits that are over, and returns whether there were any. The mover calls it at the end of a
 * moment, and again after the fibers that it has resumed have done their work.
 *
 * Waits without a condition end only in a call that has ended no wait with a condition. That way, `advance`
 * returns only after everything that happens at its last moment, including what the other resumed fibers do.
 */
export const endWaits = (waits: Set<Wait>, nowMillis: number): boolean =>
  endMatching(waits, nowMillis, hasCondition) || endMatching(waits, nowMillis, hasOnlyDeadline)

const hasCondition = (wait: Wait): boolean => wait.holds !== undefined

const hasOnlyDeadline = (wait: Wait): boolean => wait.holds === undefined

const endMatching = (waits: Set<Wait>, nowMillis: number, matches: (wait: Wait) => boolean): boolean => {
  let hasEnded = false
  // Iterate over a copy, because a resumed fiber runs at once, and may change the set. The waits that it adds
  // must not be examined before its work is done, and those that it removes are skipped.
  for (const wait of Array.from(waits)) {
    if (!waits.has(wait) || !matches(wait)) continue
    const result = examine(wait, nowMillis)
    if (result === undefined) continue
    hasEnded = true
    waits.delete(wait)
    wait.resume(result)
  }
  return hasEnded
}

/**
 * Returns the result of a wait, or `undefined` if it has not ended. If the condition throws, the result is a
 * defect, so that the waiting fiber fails and the mover does not.
 */
const examine = ({ deadlineMillis, holds }: Wait, nowMillis: number): Effect.Effect<boolean> | undefined => {
  try {
    if (holds?.() === true) return Effect.succeed(true)
  } catch (defect) {
    return Effect.die(defect)
  }
  return nowMillis >= deadlineMillis ? Effect.succeed(false) : undefined
}

/** Wraps a clock so that each sleep runs `next` before it returns. */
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
 * The options for the kit's own `Effect.callback`s, which wait for something inside the test. They name a
 * dummy object as what the fiber is blocked on, so that {@link watchOutsideWaits} does not take them for real
 * I/O.
 */
export const inside = { blockedOn: {} }

/**
 * A Supervisor that reports _outside waits_, in which a fiber waits for a promise or an `Effect.callback`. It
 * recognizes them by a missing `blockedOn`: for other waits, Effect passes the Deferred, Queue, Latch or
 * fiber that is awaited.
 *
 * `onBegin` is called only for outside waits, but `onEnd` is called at the end of the other waits too.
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

/** The defect for fibers that keep running without ever letting virtual time pass. */
export class Endless extends Error {
  override readonly name = "Endless"

  constructor(steps: number, nowMillis: number) {
    super(
      `The clock cannot advance past ${nowMillis} ms, because fibers have run ${steps} steps without waiting for it. ` +
        `A call takes no virtual time unless a link or a disk has a delay, so add an Effect.sleep to any loop of calls`
    )
  }
}
