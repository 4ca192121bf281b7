/**
 * Tests `ChildQueue`, in which slow queries wait for their turn at the one child process that computes them.
 *
 * The tests run on virtual time, and have no real child process. A sleep stands for a query's work. If that
 * sleep is interrupted, the query counts as _killed_, because a real interruption kills the child process,
 * and the next query must wait for a new one. A caller _leaves_ when its fiber is interrupted, as by a
 * timeout.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as ChildQueue from "../../src/internal/files/ChildQueue.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** How long a query may wait for its turn before it is refused. */
const maxWaitMillis = 10_000
const forkNow = Effect.forkChild({ startImmediately: true })

/**
 * Makes an empty queue. `counts` says how many queries have begun their work, finished it, or been killed.
 */
const start = Effect.gen(function* () {
  const queue = yield* ChildQueue.make
  const counts = { begun: 0, finished: 0, killed: 0 }
  const compute = (millis: number) =>
    Effect.sync(() => counts.begun++).pipe(
      Effect.andThen(Effect.sleep(millis)),
      Effect.map(() => counts.finished++),
      Effect.onInterrupt(() => Effect.sync(() => counts.killed++))
    )
  /**
   * Queues a query whose work takes `millis`. Its answer is the number of queries that finished before it.
   */
  const ask = (millis: number) =>
    Effect.scoped(Effect.flatMap(queue.enter(maxWaitMillis), ({ run }) => run(compute(millis))))
  return { ask, counts, queue }
})

it.effect("256 callers that keep waiting are all answered, in the order of their arrival", () =>
  Effect.gen(function* () {
    const { ask } = yield* start
    // The last one waits for less than 8 seconds, which is within `maxWaitMillis`.
    const calls = yield* Effect.replicateEffect(forkNow(ask(30)), 256)
    yield* TestClock.adjust(256 * 30)
    expect(yield* Fiber.joinAll(calls)).toEqual(calls.map((_, index) => index))
  })
)

if (includesSlow)
  it.effect.each([
    { queryMillis: 400, timeoutMillis: 60_000 },
    { queryMillis: 400, timeoutMillis: 2000 },
    { queryMillis: 50, timeoutMillis: 2000 }
  ])(
    "under threefold overload with queries of $queryMillis ms and a timeout of $timeoutMillis ms, throughput stays at 80 % of the capacity, and no query is killed",
    ({ timeoutMillis, queryMillis }) =>
      Effect.gen(function* () {
        const { ask, counts } = yield* start
        const warmUpMillis = 15_000
        const measuredMillis = 40_000
        /** How many queries the child process could answer in the measured time. */
        const capacity = measuredMillis / queryMillis

        // Three callers arrive in the time that one query takes.
        let answered = 0
        const call = Effect.map(Effect.timeout(ask(queryMillis), timeoutMillis), () => answered++)
        const nextArrival = Effect.andThen(forkNow(Effect.exit(call)), Effect.sleep(queryMillis / 3))
        yield* forkNow(Effect.forever(nextArrival))

        // The answers count only once the queue is so long that callers leave or are refused.
        yield* TestClock.adjust(warmUpMillis)
        answered = 0
        yield* TestClock.adjust(measuredMillis)
        expect(answered).toBeGreaterThanOrEqual(0.8 * capacity)
        expect(counts.killed).toBe(0)
      })
  )

it.effect("a waiting query whose caller has left never begins, and the others keep their places", () =>
  Effect.gen(function* () {
    const { ask, counts } = yield* start
    const [, second, third] = yield* Effect.replicateEffect(forkNow(ask(1000)), 3)
    yield* TestClock.adjust(900)
    yield* Fiber.interrupt(second!)
    yield* TestClock.adjust(1100)
    // After 2 seconds, the third query has finished, with only the first before it.
    expect(third!.pollUnsafe()).toEqual(Exit.succeed(1))
    expect(counts).toEqual({ begun: 2, finished: 2, killed: 0 })
  })
)

it.effect("a query that has run for longer than it has waited is killed as soon as its caller leaves", () =>
  Effect.gen(function* () {
    const { ask, counts } = yield* start
    yield* forkNow(ask(100))
    const long = yield* forkNow(ask(60_000))
    // The long query waits for 100 ms, and runs for 200 ms.
    yield* TestClock.adjust(300)
    yield* Fiber.interrupt(long)
    expect(counts.killed).toBe(1)
  })
)

it.effect(
  "a query that has waited for longer than it has run is killed only half a second after its caller has left",
  () =>
    Effect.gen(function* () {
      const { ask, counts } = yield* start
      yield* forkNow(ask(5000))
      const long = yield* forkNow(ask(60_000))
      // The long query waits for 5 seconds, and runs for 100 ms.
      yield* TestClock.adjust(5100)
      yield* Fiber.interrupt(long)

      // A third query begins only when the long one is killed.
      yield* forkNow(ask(100))
      yield* TestClock.adjust(499)
      expect(counts).toEqual({ begun: 2, finished: 1, killed: 0 })
      yield* TestClock.adjust(1)
      expect(counts).toEqual({ begun: 3, finished: 1, killed: 1 })
    })
)

it.effect("a query that gets its turn, but ends without running any work, passes the turn on", () =>
  Effect.gen(function* () {
    const { ask, counts, queue } = yield* start
    yield* forkNow(Effect.scoped(Effect.andThen(queue.enter(maxWaitMillis), Effect.sleep(100))))
    yield* forkNow(ask(100))
    yield* TestClock.adjust(200)
    expect(counts.finished).toBe(1)
  })
)

it.effect("with 1,024 waiting queries, the next one is refused at once", () =>
  Effect.gen(function* () {
    const { ask } = yield* start
    // The first query runs, and the others wait.
    const calls = yield* Effect.replicateEffect(forkNow(ask(1)), 1 + 1024)
    expect(yield* Effect.flip(ask(1))).toMatchObject({ _tag: "Overloaded", bound: "maxSlowQueries" })
    expect(calls.at(-1)!.pollUnsafe()).toBeUndefined()
  })
)

it.effect("when one caller in four leaves, the others are all answered", () =>
  Effect.gen(function* () {
    const { ask } = yield* start
    const calls = yield* Effect.replicateEffect(forkNow(ask(100)), 40)
    const leaving = calls.filter((_, index) => index % 4 === 3)
    // Every fourth caller leaves, one every 300 ms.
    for (const call of leaving) {
      yield* TestClock.adjust(150)
      yield* Fiber.interrupt(call)
      yield* TestClock.adjust(150)
    }
    yield* TestClock.adjust(1000)
    const staying = calls.filter((call) => !leaving.includes(call))
    expect(yield* Fiber.joinAll(staying)).toHaveLength(30)
  })
)
