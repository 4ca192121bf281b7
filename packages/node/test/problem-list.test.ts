/** When problems appear in a node's list and leave it, and what the list itself notices. */
import { CallerLoad } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as CpuWait from "../src/internal/CpuWait.ts"
import * as ProblemList from "../src/internal/ProblemList.ts"

const make = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  const host = { heapPercent: 10, waitedMillis: 0, ranMillis: 0 }
  const cpu = CpuWait.make(() => ({ ...host, atMillis: clock.currentTimeMillisUnsafe() }))
  const heap = { percentFull: () => host.heapPercent, requestCollection: Effect.void }
  const list = yield* ProblemList.make(cpu, heap).pipe(
    Effect.provideService(References.MinimumLogLevel, "Error")
  )
  /** In each of these seconds the thread runs for 100 ms, and waits for `waitedMillis`. */
  const pass = Effect.fnUntraced(function* (seconds: number, waitedMillis = 0) {
    for (let second = 0; second < seconds; second++) {
      host.ranMillis += 100
      host.waitedMillis += waitedMillis
      yield* TestClock.adjust("1 second")
    }
  })
  return { host, list, pass }
})

it.effect("a problem is shown with its latest text and age, until the reports end", () =>
  Effect.gen(function* () {
    const { list, pass } = yield* make
    list.add({ topic: "a", text: "first" })
    yield* pass(30)
    list.add({ topic: "a", text: "second\u001b" })
    yield* pass(44)
    assert.match(list.current().join(), /^second\\\w+ \(44 s ago\)$/)
    yield* pass(1)
    assert.isEmpty(list.current())
  })
)

it.effect("a problem that must recur is not shown for single reports far apart", () =>
  Effect.gen(function* () {
    const { list, pass } = yield* make
    const problem = { topic: "a", text: "slow", mustRecur: true }
    list.add(problem)
    yield* pass(45)
    list.add(problem)
    assert.isEmpty(list.current())
    list.add(problem)
    assert.deepStrictEqual(list.current(), ["slow (0 s ago)"])
  })
)

it.effect("the list is bounded, and says what it leaves out", () =>
  Effect.gen(function* () {
    const { list } = yield* make
    for (let topic = 0; topic < 20; topic++) list.add({ topic: `${topic}`, text: "x".repeat(5000) })
    const shown = list.current()
    assert.deepStrictEqual([shown.length, shown.at(-1)], [16, "5 more problems, which are in the log"])
    assert.isBelow(shown[0]!.length, 500)
  })
)

it.effect("a nearly full heap is shown until it has shrunk", () =>
  Effect.gen(function* () {
    const { host, list, pass } = yield* make
    host.heapPercent = 79
    yield* pass(2)
    assert.isEmpty(list.current())
    host.heapPercent = 85
    yield* pass(1)
    assert.match(list.current().join(), /^The heap is 85 % full/)
    host.heapPercent = 40
    assert.isEmpty(list.current())
  })
)

it.effect("only a lasting lack of CPU time is shown, and it is left out of a stall", () =>
  Effect.gen(function* () {
    const { list, pass } = yield* make
    yield* pass(6, 200)
    assert.strictEqual(list.withoutCpuWait(500), 500)
    yield* pass(3, 900)
    assert.isEmpty(list.current())
    yield* pass(2, 900)
    assert.match(list.current().join(), /^This process waits for a core 90 % of the time/)
    // A blocked thread does not wait for a core, so most of a long stall remains.
    assert.deepStrictEqual([list.withoutCpuWait(500), list.withoutCpuWait(5000)], [50, 4100])
  })
)

it.effect("callers are measured for a second after calls were shed, and then not for a while", () =>
  Effect.gen(function* () {
    const { list, pass } = yield* make
    const isMeasuringAfter = (isLoad: boolean) =>
      Effect.gen(function* () {
        list.add({ topic: "a", text: "", isLoad })
        yield* TestClock.adjust(1)
        const isMeasuring = CallerLoad.isMeasuring()
        yield* pass(20)
        assert.isFalse(CallerLoad.isMeasuring())
        return isMeasuring
      })
    const measured = yield* Effect.forEach([false, true, true, true], isMeasuringAfter)
    assert.deepStrictEqual(measured, [false, true, false, true])
  })
)
