/**
 * Tests `ProblemList`, the list of a node's current problems that `/status` shows. Code that notices a
 * problem _reports_ it with `add`, and a later report with the same `topic` replaces the earlier one. The
 * list also checks the heap and the CPU time itself, once a second.
 *
 * The clock is a `TestClock`, and the measurements of the heap and the CPU are faked.
 */
import { CallerLoad } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as CpuWait from "../src/internal/CpuWait.ts"
import * as ProblemList from "../src/internal/ProblemList.ts"

/** How long `ProblemList` keeps a problem after its last report. */
const keepSeconds = 45

/** Makes a list whose checks read the fake `measurements`. */
const makeList = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  /** The times are totals: how long the thread has waited for a core, and how long it has run. */
  const measurements = { heapPercent: 10, waitedMillis: 0, ranMillis: 0 }
  const cpu = CpuWait.make(() => ({ ...measurements, atMillis: clock.currentTimeMillisUnsafe() }))
  const heap = { percentFull: () => measurements.heapPercent, requestCollection: Effect.void }
  const list = yield* ProblemList.make(cpu, heap).pipe(
    Effect.provideService(References.MinimumLogLevel, "Error")
  )
  /**
   * Advances the clock. In each second, the thread runs for 100 ms, and waits for a core for `waitedMillis`.
   */
  const passSeconds = Effect.fnUntraced(function* (seconds: number, { waitedMillis = 0 } = {}) {
    for (let second = 0; second < seconds; second++) {
      measurements.ranMillis += 100
      measurements.waitedMillis += waitedMillis
      yield* TestClock.adjust("1 second")
    }
  })
  return { measurements, list, passSeconds }
})

it.effect("a problem is shown with the text and age of its last report, until that is 45 seconds old", () =>
  Effect.gen(function* () {
    const { list, passSeconds } = yield* makeList
    list.add({ topic: "a", text: "first" })
    yield* passSeconds(30)
    list.add({ topic: "a", text: "second\u001b" })
    yield* passSeconds(keepSeconds - 1)
    // The control character has become an escape sequence with a backslash.
    assert.match(list.current().join(), /^second\\\w+ \(44 s ago\)$/)
    yield* passSeconds(1)
    assert.isEmpty(list.current())
  })
)

it.effect("a problem with isLasting is shown until it is over, however old its report is", () =>
  Effect.gen(function* () {
    const { list, passSeconds } = yield* makeList
    let isOver = false
    list.add({ topic: "a", text: "failing", isLasting: true, isOver: () => isOver })
    yield* passSeconds(keepSeconds + 1)
    assert.deepStrictEqual(list.current(), ["failing (46 s ago)"])
    isOver = true
    assert.isEmpty(list.current())
  })
)

it.effect("a problem with mustRecur is shown only if it is reported again before it expires", () =>
  Effect.gen(function* () {
    const { list, passSeconds } = yield* makeList
    const problem = { topic: "a", text: "slow", mustRecur: true }
    list.add(problem)
    yield* passSeconds(keepSeconds)
    list.add(problem)
    assert.isEmpty(list.current())
    list.add(problem)
    assert.deepStrictEqual(list.current(), ["slow (0 s ago)"])
  })
)

it.effect("of many long problems, the list shows 15 in shortened form, and counts the rest", () =>
  Effect.gen(function* () {
    const { list } = yield* makeList
    for (let topic = 0; topic < 20; topic++) list.add({ topic: `${topic}`, text: "x".repeat(5000) })
    const lines = list.current()
    assert.strictEqual(lines.length, 16)
    assert.strictEqual(lines.at(-1), "5 more problems, which are in the log")
    // A line has at most 480 characters of the text, and then the age.
    assert.isBelow(lines[0]!.length, 500)
  })
)

it.effect("a nearly full heap is shown until it has shrunk", () =>
  Effect.gen(function* () {
    const { list, measurements, passSeconds } = yield* makeList
    // The heap counts as nearly full from 80 %.
    measurements.heapPercent = 79
    yield* passSeconds(2)
    assert.isEmpty(list.current())

    measurements.heapPercent = 85
    yield* passSeconds(1)
    assert.match(list.current().join(), /^The heap is 85 % full/)

    // The problem leaves the list at once, without having to expire.
    measurements.heapPercent = 40
    assert.isEmpty(list.current())
  })
)

it.effect("a lack of CPU time is shown only when it has lasted for several seconds", () =>
  Effect.gen(function* () {
    const { list, passSeconds } = yield* makeList
    // The list averages the waiting over five seconds, and shows it from 75 %. Here the average is 62 %.
    yield* passSeconds(6, { waitedMillis: 200 })
    yield* passSeconds(3, { waitedMillis: 900 })
    assert.isEmpty(list.current())

    yield* passSeconds(2, { waitedMillis: 900 })
    assert.match(list.current().join(), /^This process waits for a core 90 % of the time/)
  })
)

it.effect("withoutCpuWait subtracts the wait for a core from a stall only if the thread is starved", () =>
  Effect.gen(function* () {
    const { list, passSeconds } = yield* makeList
    // A thread is starved if it runs for less than a quarter of the time in which it is ready to run. Here it
    // runs for a third.
    yield* passSeconds(6, { waitedMillis: 200 })
    assert.strictEqual(list.withoutCpuWait(500), 500)

    // Now it runs for a tenth, so a tenth of a short stall remains.
    yield* passSeconds(5, { waitedMillis: 900 })
    assert.strictEqual(list.withoutCpuWait(500), 50)
    // A long stall loses only the waiting of the last second. A thread that is blocked, for example by a
    // disk, does not wait for a core, and such a stall must still be noticed.
    assert.strictEqual(list.withoutCpuWait(5000), 5000 - 900)
  })
)

it.effect(
  "a report of too many calls starts a measurement of the callers, which ends after a second, and is not repeated for a while",
  () =>
    Effect.gen(function* () {
      const { list, passSeconds } = yield* makeList
      /**
       * Reports a problem, lets 20 seconds pass, and returns whether the report has started a measurement.
       * `isLoad` says that too many calls have caused the problem.
       */
      const reportStartsMeasurement = Effect.fnUntraced(function* ({ isLoad }: { readonly isLoad: boolean }) {
        list.add({ topic: "a", text: "", isLoad })
        yield* TestClock.adjust(1)
        const hasStarted = CallerLoad.isMeasuring()
        yield* passSeconds(1)
        assert.isFalse(CallerLoad.isMeasuring(), "after a second")
        yield* passSeconds(19)
        assert.isFalse(CallerLoad.isMeasuring(), "after 20 seconds")
        return hasStarted
      })

      assert.isFalse(yield* reportStartsMeasurement({ isLoad: false }), "a report of another problem")
      assert.isTrue(yield* reportStartsMeasurement({ isLoad: true }), "the first report of too many calls")
      // After a measurement, the list ignores such reports for 30 seconds.
      assert.isFalse(yield* reportStartsMeasurement({ isLoad: true }), "20 seconds after the first")
      assert.isTrue(yield* reportStartsMeasurement({ isLoad: true }), "40 seconds after the first")
    })
)
