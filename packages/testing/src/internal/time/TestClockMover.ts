/**
 * Moves a `TestClock` for all clusters on it. One fiber does that, for as long as anybody waits
 * (docs/decisions/test-kit.md).
 *
 * In each step the mover sleeps until the next moment, and adjusts the clock until it wakes. While the test
 * adjusts the clock itself, the mover only sleeps. So the waits end at the same moments, whoever moves the
 * clock.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Scheduler from "effect/Scheduler"
import type * as TestClock from "effect/testing/TestClock"
import * as Holds from "./Holds.ts"
import { Endless, endWaits, inside, OfRuntime, type Time, type Wait } from "./Time.ts"

/** By `stateUnsafe`, which a test's own wrapper of the clock has in common with it. */
const movers = new WeakMap<object, Time>()

/** The time of the current fiber's clock. */
export const current: Effect.Effect<Time> = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  const ofRuntime = yield* OfRuntime
  if (ofRuntime !== undefined) return ofRuntime
  if (!isTestClock(clock))
    return yield* Effect.die(
      new Error("A test cluster needs a TestClock. Use it.effect, or provide RaftTest.layerClock")
    )
  const key = (clock as { readonly stateUnsafe: object }).stateUnsafe
  if (!movers.has(key)) movers.set(key, make(clock, yield* Scheduler.Scheduler))
  return movers.get(key)!
})

/**
 * By the scheduler of the fibers that it tracks. Their clock may be a wrapper, which does not lead to the
 * mover.
 */
const bySchedulers = new WeakMap<Scheduler.Scheduler, Time>()

/**
 * Runs real I/O inside a service of a test cluster, or inside `cluster.drive`. While the effect waits for a
 * promise or an `Effect.callback`, the clock stands still and no other held effect begins, so the run does
 * not depend on how long the I/O takes. The effect may also sleep, or wait for other fibers; time then passes
 * as usual.
 *
 * `makeOnDisk` does this automatically for the state machine and for the queries of `read`. Outside of a test
 * cluster the effect runs unchanged. The same goes for a simulation, which cannot wait for a promise and
 * fails with `Stuck`.
 *
 * **Example**
 *
 * ```ts
 * import { RaftTest } from "@effect-raft/testing"
 * import { Effect } from "effect"
 *
 * declare const db: { readonly put: (key: string, value: string) => Promise<void> }
 *
 * const put = RaftTest.holdClock(Effect.promise(() => db.put("colour", "green")))
 * ```
 *
 * @since 0.1.0
 * @category functions
 */
export const holdClock = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Scheduler.Scheduler.use((scheduler) => bySchedulers.get(scheduler)?.hold(effect) ?? effect)

export const isTestClock = (clock: Clock.Clock): clock is TestClock.TestClock => "adjust" in clock

/**
 * The mover cannot see whether the test's own fibers are ready, unless a timer has woken them. It gives them
 * this many ticks of the event loop, in which no tracked fiber runs.
 */
const quietTicks = 16

/**
 * A wait fails if it sees about this many ticks of the event loop in one moment. That takes a second or two.
 */
const maxTicks = 40_000

const make = (clock: TestClock.TestClock, outer: Scheduler.Scheduler): Time => {
  // The time of the timers. A wrapper may show another one, to test a clock that is wrong.
  const nowMillis = () => clock.stateUnsafe().timestamp
  const runFork = Effect.runForkWith(
    Context.add(Context.make(Clock.Clock, clock), Scheduler.Scheduler, outer)
  )
  const waits = new Set<Wait>()
  let isMoving = false
  /** Opens when the current step is outdated. */
  const replan = Latch.makeUnsafe()
  /** The mover expects nothing to happen before this time. */
  let quietUntilMillis: number | undefined
  /** Between two calls of `TestClock.adjust`, the test can do what the mover has not planned for. */
  const onActivity = () => {
    const isEarly = quietUntilMillis !== undefined && endOfMoment() < quietUntilMillis
    quietUntilMillis = undefined
    if (isEarly) replan.openUnsafe()
  }

  /**
   * Keeps the mover running. A wait that ends just before it in the same moment may have begun the next hold.
   */
  const endOfHolds: Wait = {
    holds: () => !held.wantsPermit() && !held.isWaitingOutside(),
    deadlineMillis: Infinity,
    resume: constVoid
  }
  const held = Holds.make(() => add(endOfHolds))

  let ticks = 0
  /** The tick since which a wait has seen the clock stand at one time. */
  const stalls = new WeakMap<Wait, { readonly atMillis: number; readonly sinceTick: number }>()
  const countTick = () => {
    // Reading the time copies the list of timers.
    if (++ticks % 1_000 !== 0) return
    const atMillis = nowMillis()
    for (const wait of Array.from(waits)) {
      const stall = stalls.get(wait)
      if (stall?.atMillis !== atMillis) stalls.set(wait, { atMillis, sinceTick: ticks })
      else if (ticks - stall.sinceTick >= maxTicks) wait.resume(Effect.die(new Endless(maxTicks, atMillis)))
    }
  }

  /**
   * The tasks of tracked fibers: how many were scheduled, how many have run, and with which one the current
   * tick ends.
   */
  const tasks = { scheduled: 0, done: 0, endOfTick: 0 }
  const scheduler: Scheduler.Scheduler = {
    executionMode: outer.executionMode,
    shouldYield: (fiber) => outer.shouldYield(fiber),
    makeDispatcher: () => {
      const dispatcher = outer.makeDispatcher()
      return {
        scheduleTask: (task, priority) => {
          tasks.scheduled += 1
          dispatcher.scheduleTask(() => {
            tasks.done += 1
            onActivity()
            task()
            if (tasks.done < tasks.endOfTick) return
            tasks.endOfTick = tasks.scheduled
            countTick()
          }, priority)
        },
        flush: () => dispatcher.flush()
      }
    }
  }

  const awaitQuiet = Effect.gen(function* () {
    for (let quiet = 0; quiet < quietTicks && waits.size > 0;) {
      const before = tasks.done
      yield* Effect.yieldNow
      quiet = tasks.scheduled === before && !held.isWaitingOutside() ? quiet + 1 : 0
      // An export may need thousands of holds in one moment.
      if (quiet > 0 && !held.wantsPermit()) countTick()
    }
  })

  /**
   * Waits until no fiber is ready. A `TestClock.adjust` of the test waits only for fibers that its timers
   * wake, and would run away meanwhile. So the mover has a timer of its own, as near as the clock can tell,
   * which makes it one of those fibers.
   */
  const settle: Effect.Effect<void> = Effect.suspend(() => {
    const nearest = Duration.millis(Math.max(0.000_001, Math.abs(nowMillis()) * 2 ** -50))
    return Effect.raceFirst(Effect.as(clock.sleep(nearest), false), Effect.as(awaitQuiet, true))
  }).pipe(Effect.flatMap((isQuiet) => (isQuiet ? Effect.void : settle)))

  const nextTimer = () => clock.stateUnsafe().sleeps[0]
  /**
   * Durations are whole nanoseconds, and times are floats, so a sleep can miss its moment by a rounding
   * error.
   */
  const endOfMoment = () => nowMillis() + 0.000_000_5

  /**
   * Adjusts the clock once the test has stopped doing so. Calls of `adjust` take turns, so two without a
   * duration have one of the test between them.
   */
  const adjustIfIdle = Effect.fnUntraced(function* (duration: Duration.Duration) {
    for (let beforeMillis = NaN; beforeMillis !== nowMillis();) {
      beforeMillis = nowMillis()
      yield* adjustWithoutLimit(clock, Duration.zero)
      yield* Effect.yieldNow
      yield* adjustWithoutLimit(clock, Duration.zero)
    }
    yield* adjustWithoutLimit(clock, duration)
  })

  /** Runs the next timer that is due, or else moves to the next moment at which a wait can end. */
  const step = (timer: ReturnType<typeof nextTimer>) => {
    const [timerMillis = Infinity, fired] = timer ?? []
    if (fired !== undefined && timerMillis <= endOfMoment())
      return Effect.raceFirst(fired.await, adjustWithoutLimit(clock, Duration.nanos(1n)))
    let nextMillis = Infinity
    for (const { deadlineMillis, holds } of waits) {
      nextMillis = Math.min(nextMillis, deadlineMillis, holds === undefined ? Infinity : timerMillis)
    }
    if (nextMillis === Infinity) return replan.await
    if (nextMillis <= timerMillis) quietUntilMillis = nextMillis
    const gap = Duration.millis(nextMillis - nowMillis())
    return Effect.raceAllFirst([replan.await, clock.sleep(gap), adjustIfIdle(gap)])
  }

  const move = Effect.gen(function* () {
    while (waits.size > 0) {
      replan.closeUnsafe()
      yield* settle
      if (held.wantsPermit()) {
        held.givePermit()
        continue
      }
      let timer = nextTimer()
      const isMomentOver = timer === undefined || timer[0] > endOfMoment()
      if (waits.size === 0 || (isMomentOver && endWaits(waits, endOfMoment()))) continue
      // A condition may have started work. Examining it again after that work could go on forever.
      if (tasks.scheduled > tasks.done) timer = yield* Effect.map(settle, nextTimer)
      yield* step(timer)
      quietUntilMillis = undefined
    }
    isMoving = false
  })

  const add = (added: Wait): void => {
    waits.add(added)
    replan.openUnsafe()
    if (isMoving) return
    isMoving = true
    runFork(move)
  }

  const wait = (holds: Wait["holds"], withinMillis: number) =>
    Effect.callback<boolean>((resume) => {
      const end = () => {
        waits.delete(added)
        replan.openUnsafe()
      }
      const added: Wait = {
        holds,
        deadlineMillis: nowMillis() + withinMillis,
        resume: (result) => {
          end()
          resume(result)
        }
      }
      add(added)
      return Effect.sync(end)
    }, inside)

  const time: Time = {
    until: wait,
    advance: (duration) => Effect.asVoid(wait(undefined, Duration.toMillis(duration))),
    track: (effect) =>
      Effect.ensuring(Effect.provideService(effect, Scheduler.Scheduler, scheduler), Effect.sync(onActivity)),
    hold: (effect) => time.track(held.hold(effect))
  }
  bySchedulers.set(scheduler, time)
  return time
}

/**
 * `adjust` waits for the fibers that a timer wakes, but only for `warningDelay` of real time. Then it fires
 * the next timer, so a breakpoint or a busy host would change the run. The clock of `it.effect` is made
 * before the kit sees it, and has no public way to change that limit. The test "a process that stands still
 * does not change the run" notices if a version of Effect moves this field.
 */
const adjustWithoutLimit = (clock: TestClock.TestClock, duration: Duration.Duration) =>
  Effect.suspend(() => {
    const { config = {} } = clock as { readonly config?: { warningDelay?: Duration.Input | undefined } }
    const { warningDelay } = config
    config.warningDelay = Duration.infinity
    return Effect.ensuring(
      clock.adjust(duration),
      Effect.sync(() => (config.warningDelay = warningDelay))
    )
  })
