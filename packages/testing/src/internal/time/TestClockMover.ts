/**
 * Implements `Time` on Effect's `TestClock`, for the test clusters that run outside of a simulation
 * (docs/decisions/test-kit.md).
 *
 * All clusters on one clock share one fiber, the _mover_, which runs for as long as anybody waits for a
 * condition or a deadline. Its loop is `move`:
 *
 * 1. It lets all ready fibers finish their work (`settle`).
 * 2. If a _held_ effect, one that may do real I/O, is waiting for its turn, it lets that effect run (see
 *    `Holds`).
 * 3. If no timer is due either, the _moment_ is over: nothing more happens at this reading of the clock. The
 *    mover then ends the waits that are over.
 * 4. Otherwise, or if no wait has ended, it fires the next timer or moves to a later moment (`step`).
 *
 * To reach a later moment, the mover sleeps on the clock, and concurrently adjusts the clock until that sleep
 * ends. While the test calls `TestClock.adjust` itself, the mover only sleeps. So the waits end at the same
 * moments, whoever moves the clock.
 *
 * To know whether fibers are ready, the mover gives nodes, applications and the calls of `cluster.drive` a
 * scheduler that counts their tasks. Their fibers are _tracked_. `adjust` is no help here: it waits for the
 * fibers that a timer wakes, but not for a call that the test has just started. If fibers keep running
 * without letting time pass, the waits die with `Endless` (see `Ticks`).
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
import * as Ticks from "./Ticks.ts"
import { endWaits, inside, OfRuntime, type Time, type Wait } from "./Time.ts"

/**
 * The `Time` of each `TestClock`. The key is the clock's function `stateUnsafe`, and not the clock itself. A
 * test may wrap the clock in an object of its own, which has the same function and must share its mover.
 */
const timesByClock = new WeakMap<object, Time>()

/**
 * The `Time` of the current fiber: that of the simulation in which it runs, or else that of its `TestClock`.
 * Dies if there is neither.
 */
export const current: Effect.Effect<Time> = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  const ofRuntime = yield* OfRuntime
  if (ofRuntime !== undefined) return ofRuntime
  if (!isTestClock(clock))
    return yield* Effect.die(
      new Error("A test cluster needs a TestClock. Use it.effect, or provide RaftTest.layerClock")
    )
  const key = (clock as { readonly stateUnsafe: object }).stateUnsafe
  if (!timesByClock.has(key)) timesByClock.set(key, make(clock, yield* Scheduler.Scheduler))
  return timesByClock.get(key)!
})

/**
 * Each `Time`, by the scheduler of the fibers that it tracks. `holdClock` cannot look it up by the fiber's
 * clock, because that may be a wrapper without `stateUnsafe`.
 */
const timesByScheduler = new WeakMap<Scheduler.Scheduler, Time>()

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
  Scheduler.Scheduler.use((scheduler) => timesByScheduler.get(scheduler)?.hold(effect) ?? effect)

export const isTestClock = (clock: Clock.Clock): clock is TestClock.TestClock => "adjust" in clock

/**
 * The mover cannot see whether the test's own fibers are ready, unless a timer has woken them. So it assumes
 * that they have finished their work after this many consecutive ticks of the event loop in which no tracked
 * fiber has run.
 */
const quietTicks = 16

const oneNanosecondMillis = 0.000_001

/**
 * Times that are at most half a nanosecond apart belong to the same moment. Durations are whole nanoseconds,
 * while times are floats, so a sleep can miss its moment by a rounding error.
 */
const momentToleranceMillis = 0.000_000_5

/** A timer of the `TestClock`: when it is due, and the latch that opens when it fires. */
type Timer = TestClock.TestClock.State["sleeps"][number]

const make = (clock: TestClock.TestClock, outerScheduler: Scheduler.Scheduler): Time => {
  const nowMillis = () => readMillis(clock)
  const runFork = Effect.runForkWith(
    Context.add(Context.make(Clock.Clock, clock), Scheduler.Scheduler, outerScheduler)
  )
  const waits = new Set<Wait>()
  /** Whether the mover's fiber is running. A new wait starts it, and it ends when there are no waits left. */
  let isMoving = false
  /**
   * Opened to cut the mover's current step short, when the time that it is heading for may no longer be the
   * right one: a wait has begun or ended, or a tracked fiber has run unexpectedly.
   */
  const replan = Latch.makeUnsafe()
  /**
   * The time for which the current step is heading, if no timer is due earlier. It is a wait's deadline or
   * the time of the next timer. The mover expects nothing to happen before it.
   */
  let quietUntilMillis: number | undefined

  /**
   * Called when a tracked fiber runs a task, or a tracked effect ends. Between two calls of
   * `TestClock.adjust`, the test can start work that the mover has not planned for. The work may set an
   * earlier timer or satisfy a condition, so the mover must plan again.
   */
  const onActivity = () => {
    const isEarly = quietUntilMillis !== undefined && endOfMoment() < quietUntilMillis
    quietUntilMillis = undefined
    if (isEarly) replan.openUnsafe()
  }

  /**
   * A wait without a fiber, which keeps the mover running while held effects need it. It needs a real
   * condition, although the mover has dealt with all held effects by the time it examines the waits: a fiber
   * that is resumed just before this wait is examined may have begun the next held effect.
   */
  const endOfHolds: Wait = {
    holds: () => !heldEffects.wantsPermit() && !heldEffects.isWaitingOutside(),
    deadlineMillis: Infinity,
    resume: constVoid
  }
  const heldEffects = Holds.make(() => addWait(endOfHolds))

  const countTick = Ticks.makeStallCheck(waits, nowMillis)
  const { scheduler, tasks } = Ticks.makeCountingScheduler(outerScheduler, {
    beforeTask: onActivity,
    afterTick: countTick
  })

  /**
   * Yields until `quietTicks` ticks in a row have had no tracked task and no real I/O in progress, or until
   * nobody waits any more.
   */
  const awaitQuiet = Effect.gen(function* () {
    let quietStreak = 0
    while (quietStreak < quietTicks && waits.size > 0) {
      const doneBefore = tasks.done
      yield* Effect.yieldNow
      // No task was pending before the yield, and none has been scheduled since.
      const isQuiet = tasks.scheduled === doneBefore && !heldEffects.isWaitingOutside()
      quietStreak = isQuiet ? quietStreak + 1 : 0
      // The scheduler counts the ticks that have tasks. Quiet ticks before a held effect's turn don't count,
      // because a storage engine's export may need thousands of held effects in one moment, and would fail
      // with `Endless`.
      if (isQuiet && !heldEffects.wantsPermit()) countTick()
    }
  })

  /**
   * Waits until no fiber is ready.
   *
   * If the test calls `TestClock.adjust` meanwhile, that call waits only for the fibers that its timers wake,
   * and would move the clock on while other fibers still have work. So the mover sets a timer of its own, as
   * soon as the clock can represent. If that timer fires, the mover has become one of the fibers for which
   * `adjust` waits, and it starts over.
   */
  const settle: Effect.Effect<void> = Effect.suspend(() => {
    // A float has 52 bits of fraction. When the time is large, adding a nanosecond would not change it.
    const smallestStepMillis = Math.abs(nowMillis()) * 2 ** -50
    const shortestSleep = Duration.millis(Math.max(oneNanosecondMillis, smallestStepMillis))
    return Effect.raceFirst(Effect.as(clock.sleep(shortestSleep), false), Effect.as(awaitQuiet, true))
  }).pipe(Effect.flatMap((isQuiet) => (isQuiet ? Effect.void : settle)))

  const nextTimer = (): Timer | undefined => clock.stateUnsafe().sleeps[0]

  /** The latest time that still belongs to the current moment. */
  const endOfMoment = () => nowMillis() + momentToleranceMillis

  /**
   * Fires the clock's next timer if it is due, or else moves to the next moment at which a wait can end. Each
   * race interrupts the mover's own `adjust` as soon as its goal is reached.
   */
  const step = (timer: Timer | undefined) => {
    const [timerMillis = Infinity, fired] = timer ?? []
    // The nanosecond covers a timer that a rounding error has put slightly after the current time.
    if (fired !== undefined && timerMillis <= endOfMoment())
      return Effect.raceFirst(fired.await, adjustWithoutLimit(clock, Duration.nanos(1n)))
    const nextMillis = nextPossibleEnd(waits, timerMillis)
    if (nextMillis === Infinity) return replan.await
    if (nextMillis <= timerMillis) quietUntilMillis = nextMillis
    const gap = Duration.millis(nextMillis - nowMillis())
    return Effect.raceAllFirst([replan.await, clock.sleep(gap), adjustIfIdle(clock, gap)])
  }

  /** The mover's loop, whose steps the header of this file lists. */
  const move = Effect.gen(function* () {
    while (waits.size > 0) {
      replan.closeUnsafe()
      yield* settle
      if (heldEffects.wantsPermit()) {
        heldEffects.givePermit()
        continue
      }
      let timer = nextTimer()
      const isMomentOver = timer === undefined || timer[0] > endOfMoment()
      if (waits.size === 0) break
      if (isMomentOver) {
        // The fibers that are resumed may have more work to do in this moment.
        const hasResumedFibers = endWaits(waits, endOfMoment())
        if (hasResumedFibers) continue
      }
      // Examining a condition may have started work, which must finish before the clock moves. The mover does
      // not examine the conditions again afterwards, because that could start more work, and so on forever.
      if (tasks.scheduled > tasks.done) timer = yield* Effect.map(settle, nextTimer)
      yield* step(timer)
      quietUntilMillis = undefined
    }
    isMoving = false
  })

  /** Registers a wait, and starts the mover unless it is running. */
  const addWait = (wait: Wait): void => {
    waits.add(wait)
    replan.openUnsafe()
    if (isMoving) return
    isMoving = true
    runFork(move)
  }

  /** Suspends the fiber until `holds` returns true, but at most `withinMillis`. Returns whether it holds. */
  const waitFor = (holds: Wait["holds"], withinMillis: number) =>
    Effect.callback<boolean>((resume) => {
      const removeWait = () => {
        waits.delete(wait)
        replan.openUnsafe()
      }
      const wait: Wait = {
        holds,
        deadlineMillis: nowMillis() + withinMillis,
        resume: (result) => {
          removeWait()
          resume(result)
        }
      }
      addWait(wait)
      return Effect.sync(removeWait)
    }, inside)

  const time: Time = {
    until: waitFor,
    advance: (duration) => Effect.asVoid(waitFor(undefined, Duration.toMillis(duration))),
    track: (effect) =>
      Effect.ensuring(Effect.provideService(effect, Scheduler.Scheduler, scheduler), Effect.sync(onActivity)),
    hold: (effect) => time.track(heldEffects.hold(effect))
  }
  timesByScheduler.set(scheduler, time)
  return time
}

/**
 * The time by which the timers fire. `currentTimeMillis` may differ, if a test wraps the clock to make it
 * wrong.
 */
const readMillis = (clock: TestClock.TestClock): number => clock.stateUnsafe().timestamp

/**
 * The next time at which a wait can end, or infinity. Any wait can end at its deadline, and one with a
 * condition also at the next timer, which may make the condition true.
 */
const nextPossibleEnd = (waits: ReadonlySet<Wait>, timerMillis: number): number => {
  let nextMillis = Infinity
  for (const { deadlineMillis, holds } of waits) {
    nextMillis = Math.min(nextMillis, deadlineMillis, holds === undefined ? Infinity : timerMillis)
  }
  return nextMillis
}

/**
 * Adjusts the clock by `duration`, but only once the test has stopped adjusting it.
 *
 * Concurrent calls of `adjust` run one after the other. So if the test is adjusting the clock, one of its
 * calls runs between two calls of the mover. The mover therefore makes pairs of calls with a duration of
 * zero, until the time is the same after a pair as before it.
 */
const adjustIfIdle = Effect.fnUntraced(function* (clock: TestClock.TestClock, duration: Duration.Duration) {
  let beforeMillis: number | undefined
  while (beforeMillis !== readMillis(clock)) {
    beforeMillis = readMillis(clock)
    yield* adjustWithoutLimit(clock, Duration.zero)
    yield* Effect.yieldNow
    yield* adjustWithoutLimit(clock, Duration.zero)
  }
  yield* adjustWithoutLimit(clock, duration)
})

/**
 * Like `clock.adjust`, but it waits for the fibers that a timer wakes however long they take.
 *
 * `adjust` waits for them only for `warningDelay` of real time, and then fires the next timer. So a
 * breakpoint or a busy host would change the run. The clock of `it.effect` is made before the kit sees it,
 * and has no public way to change that limit, so this function sets a private field. The test "a process that
 * stands still does not change the run" notices if a version of Effect moves that field.
 */
const adjustWithoutLimit = (clock: TestClock.TestClock, duration: Duration.Duration) =>
  Effect.suspend(() => {
    const { config = {} } = clock as { readonly config?: { warningDelay?: Duration.Input | undefined } }
    const { warningDelay } = config
    config.warningDelay = Duration.infinity
    return Effect.ensuring(
      clock.adjust(duration),
      Effect.sync(() => {
        config.warningDelay = warningDelay
      })
    )
  })
