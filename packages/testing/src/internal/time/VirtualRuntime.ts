/**
 * Runs Effect programs on virtual time, in one thread and without an event loop. Every simulation runs on it.
 *
 * {@link run} runs a program to its end in one synchronous call. Ready tasks run immediately. When none is
 * ready, the clock jumps to the next timer. So a simulated second costs only the work done in it, and the
 * same seed gives the same run on every host. {@link start} runs a program in steps, as far as the caller
 * says.
 *
 * In a real system, fibers that are ready at the same time may run in any order. With `interleave` the order
 * is derived from the seed, which tests orders that an event loop rarely produces (see
 * `SimulationScheduler`).
 *
 * A fiber that waits for something outside (a promise, a socket, a real timer) can never continue here. If no
 * other task or timer is left, {@link run} ends with {@link Stuck}. A program that never waits ends with
 * {@link Endless}.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { constVoid, identity } from "effect/Function"
import { ReadyTasks, SimulationScheduler } from "./SimulationScheduler.ts"
import { Endless, endWaits, inside, OfRuntime, type Time, type Wait } from "./Time.ts"
import { TimerQueue } from "./TimerQueue.ts"
import * as Timers from "./Timers.ts"

/** No task is ready, no timer is set, and the program has not ended. */
export class Stuck extends Error {
  constructor(nowMillis: number) {
    super(
      `The simulated program is waiting for something that cannot happen in a simulation (a promise, a socket, ` +
        `a real timer), or for nothing at all; virtual time is ${nowMillis} ms. Only Effects that wait for ` +
        `other fibers or for the Clock can be simulated`
    )
    this.name = "Stuck"
  }
}

/** A program ends with `Endless` if it takes more steps than this while the clock stands still. */
const maxStepsPerMoment = 1_000_000

export interface Options {
  /** Determines the order of ready fibers, if `interleave` is set. */
  readonly seed: string
  /**
   * Whether ready fibers run in an order derived from the seed. Default: in the order in which they became
   * ready.
   */
  readonly interleave?: boolean
  /**
   * The number of Effect operations after which a fiber must yield. A small number lets other fibers run
   * between almost any two effects, which exposes races. Default: 2,048.
   */
  readonly preemptAfterSteps?: number
}

/** The number that Effect's own scheduler uses. */
export const defaultPreemptAfterSteps = 2048

export interface Outcome<A, E> {
  readonly exit: Exit.Exit<A, E>
  /** The number of steps that the run took (see {@link Execution.step}). */
  readonly events: number
  readonly virtualMillis: number
}

/** Runs a program to its end. The time starts at 0 and passes only while all fibers wait. */
export const run = <A, E>(effect: Effect.Effect<A, E>, options: Options): Outcome<A, E> => {
  const execution = start(effect, options)
  while (execution.exit === undefined) {
    const hasProgressed = execution.step()
    if (!hasProgressed) break
  }
  const { events, nowMillis } = execution
  const exit = execution.exit ?? Exit.die(new Stuck(nowMillis))
  return { exit, events, virtualMillis: nowMillis }
}

/** Starts a program that continues only when the returned {@link Execution} is told to. */
export const start = <A, E>(effect: Effect.Effect<A, E>, options: Options): Execution<A, E> =>
  new Execution(effect, options)

/**
 * A started program. Between two steps other code can act on it, for example by adding to a queue that the
 * program reads. However its time is divided into steps, the program runs the same way.
 */
export class Execution<A, E> {
  /**
   * The virtual time. A test may add to it while a task runs, to simulate synchronous code that takes time.
   */
  nowMillis = 0
  /** The number of steps so far. */
  events = 0
  /** The number of steps since the runtime last advanced the clock. */
  private stepsInMoment = 0
  /** Set when the program has exceeded `maxStepsPerMoment`. It then replaces the fiber's result. */
  private endlessExit: Exit.Exit<never> | undefined
  private readonly timers = new TimerQueue()
  /** The pending calls of `Time.until`. */
  private readonly waits = new Set<Wait>()
  private readonly ready: ReadyTasks
  private readonly fiber: Fiber.Fiber<A, E>

  constructor(effect: Effect.Effect<A, E>, options: Options) {
    this.ready = new ReadyTasks(options)
    const program = effect.pipe(
      Effect.provideService(
        Clock.Clock,
        makeClock(this.timers, () => this.nowMillis)
      ),
      Effect.provideService(OfRuntime, {
        until: this.until,
        advance: Effect.sleep,
        // This runtime sees every ready fiber, and cannot wait for real I/O, so these two have nothing to do.
        track: identity,
        hold: identity
      }),
      Effect.provideService(Timers.Timers, (afterMillis, onTime) => {
        this.timers.push(dueMillisOf(this.nowMillis, afterMillis), onTime)
      })
    )
    const { preemptAfterSteps = defaultPreemptAfterSteps } = options
    this.fiber = Effect.runFork(program, {
      scheduler: new SimulationScheduler(this.ready, preemptAfterSteps)
    })
  }

  private readonly until: Time["until"] = (holds, withinMillis) =>
    Effect.callback<boolean>((resume) => {
      const deadlineMillis = dueMillisOf(this.nowMillis, withinMillis)
      // This timer does nothing but make the clock stop at the deadline, so that `endWaits` runs then.
      const timer = Number.isFinite(withinMillis) ? this.timers.push(deadlineMillis, constVoid) : undefined
      const cancel = Effect.sync(() => {
        this.waits.delete(wait)
        if (timer !== undefined) this.timers.cancel(timer)
      })
      const wait: Wait = { holds, deadlineMillis, resume: (result) => resume(Effect.andThen(cancel, result)) }
      this.waits.add(wait)
      return cancel
    }, inside)

  /**
   * If nothing more can happen at the current time, ends the waits that are over. Returns whether there were
   * any.
   */
  private endWaitsIfMomentOver(): boolean {
    if (this.waits.size === 0) return false
    const isMomentOver = !this.ready.hasNext && this.timers.nextDueMillis > this.nowMillis
    return isMomentOver && endWaits(this.waits, this.nowMillis)
  }

  /** The result, as soon as the program has ended. */
  get exit(): Exit.Exit<A, E> | undefined {
    return this.endlessExit ?? this.fiber.pollUnsafe()
  }

  /**
   * Does the first of these that is possible: run a ready task, end the waits that are over, or advance the
   * clock to the next timer and fire it. Returns false if there is nothing to do.
   */
  step(): boolean {
    this.events += 1
    this.stepsInMoment += 1
    if (this.stepsInMoment > maxStepsPerMoment) {
      this.endlessExit = Exit.die(new Endless(maxStepsPerMoment, this.nowMillis))
      return true
    }
    // A timer is overdue only if a test has added to `nowMillis`. It then fires before the ready tasks run,
    // as it would in an event loop.
    const isTimerOverdue = this.timers.nextDueMillis < this.nowMillis
    const task = isTimerOverdue ? undefined : this.ready.take()
    if (task !== undefined) {
      task()
      return true
    }
    if (this.endWaitsIfMomentOver()) return true
    const timer = this.timers.pop()
    if (timer === undefined) return false
    if (timer.dueMillis > this.nowMillis) this.stepsInMoment = 0
    this.nowMillis = Math.max(this.nowMillis, timer.dueMillis)
    timer.fire()
    return true
  }

  /**
   * Runs everything that is due up to `untilMillis`, and then sets the clock to that time. If the program
   * ends earlier, the clock stays where it is.
   */
  runUntil(untilMillis: number): void {
    while (this.exit === undefined) {
      if (this.ready.hasNext || this.timers.nextDueMillis <= untilMillis) this.step()
      else if (!this.endWaitsIfMomentOver()) break
    }
    if (this.exit !== undefined || untilMillis <= this.nowMillis) return
    this.nowMillis = untilMillis
    this.stepsInMoment = 0
  }
}

/**
 * The time at which a timer is due, in whole microseconds. The delay is rounded up, and is at least one
 * microsecond, because a sleep that does not advance the clock could repeat without end.
 */
const dueMillisOf = (nowMillis: number, afterMillis: number): number =>
  (Math.round(nowMillis * 1_000) + Math.max(1, Math.ceil(afterMillis * 1_000))) / 1_000

const makeClock = (timers: TimerQueue, nowMillis: () => number): Clock.Clock => {
  // Cache the time in nanoseconds. The clock is read often and rarely changes, and creating a bigint is
  // expensive.
  let cachedMillis = 0
  let cachedNanos = 0n
  const nanos = () => {
    const millis = nowMillis()
    if (millis !== cachedMillis) {
      cachedMillis = millis
      cachedNanos = BigInt(Math.round(millis * 1_000_000))
    }
    return cachedNanos
  }
  return {
    currentTimeMillisUnsafe: nowMillis,
    currentTimeMillis: Effect.sync(nowMillis),
    currentTimeNanosUnsafe: nanos,
    currentTimeNanos: Effect.sync(nanos),
    monotonicTimeNanosUnsafe: nanos,
    monotonicTimeNanos: Effect.sync(nanos),
    sleep: (duration) => {
      const millis = Duration.toMillis(duration)
      if (millis <= 0) return Effect.yieldNow
      if (!Number.isFinite(millis)) return Effect.never
      return Effect.callback((resume) => {
        const timer = timers.push(dueMillisOf(nowMillis(), millis), () => resume(Effect.void))
        return Effect.sync(() => timers.cancel(timer))
      }, inside)
    }
  }
}
