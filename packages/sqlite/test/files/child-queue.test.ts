/**
 * The queue of slow queries on virtual time. A sleep stands for the child, which an interruption would kill.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as ChildQueue from "../../src/internal/files/ChildQueue.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const maxWaitMillis = 10_000
const forkNow = Effect.forkChild({ startImmediately: true })

const start = Effect.gen(function* () {
  const queue = yield* ChildQueue.make
  const counts = { begun: 0, finished: 0, killed: 0 }
  const compute = (millis: number) =>
    Effect.sync(() => counts.begun++).pipe(
      Effect.andThen(Effect.sleep(millis)),
      Effect.map(() => counts.finished++),
      Effect.onInterrupt(() => Effect.sync(() => counts.killed++))
    )
  /** Returns how many queries have finished before this one. */
  const ask = (millis: number) =>
    Effect.scoped(Effect.flatMap(queue.enter(maxWaitMillis), ({ run }) => run(compute(millis))))
  return { ask, counts, queue }
})

it.effect("256 patient callers are all answered, in the order of their arrival", () =>
  Effect.gen(function* () {
    const { ask } = yield* start
    const calls = yield* Effect.replicateEffect(forkNow(ask(30)), 256)
    yield* TestClock.adjust(256 * 30)
    expect(yield* Fiber.joinAll(calls)).toEqual(calls.map((_, at) => at))
  })
)

if (includesSlow)
  it.effect.each([
    { queryMillis: 400, timeoutMillis: 60_000 },
    { queryMillis: 400, timeoutMillis: 2000 },
    { queryMillis: 50, timeoutMillis: 2000 }
  ])(
    "at three times the capacity, with queries of $queryMillis ms and a timeout of $timeoutMillis ms, 80 % of it is answered and no child is killed",
    ({ timeoutMillis, queryMillis }) =>
      Effect.gen(function* () {
        const { ask, counts } = yield* start
        const capacity = 40_000 / queryMillis
        let answered = 0
        const call = Effect.map(Effect.timeout(ask(queryMillis), timeoutMillis), () => answered++)
        const spike = Effect.andThen(forkNow(Effect.exit(call)), Effect.sleep(queryMillis / 3))
        yield* forkNow(Effect.forever(spike))
        yield* TestClock.adjust(15_000)
        answered = 0
        yield* TestClock.adjust(40_000)
        expect(answered).toBeGreaterThanOrEqual(0.8 * capacity)
        expect(counts.killed).toBe(0)
      })
  )

it.effect("a waiting query whose caller has left never begins, and the others keep their places", () =>
  Effect.gen(function* () {
    const { ask, counts } = yield* start
    const [, left, last] = yield* Effect.replicateEffect(forkNow(ask(1000)), 3)
    yield* TestClock.adjust(900)
    yield* Fiber.interrupt(left!)
    yield* TestClock.adjust(1100)
    expect(last!.pollUnsafe()).toEqual(Exit.succeed(1))
    expect(counts).toEqual({ begun: 2, finished: 2, killed: 0 })
  })
)

it.effect("a query that has mostly run is killed as soon as its caller leaves", () =>
  Effect.gen(function* () {
    const { ask, counts } = yield* start
    yield* forkNow(ask(100))
    const long = yield* forkNow(ask(60_000))
    yield* TestClock.adjust(300)
    yield* Fiber.interrupt(long)
    expect(counts.killed).toBe(1)
  })
)

it.effect("a query that has mostly waited keeps the child for half a second after its caller has left", () =>
  Effect.gen(function* () {
    const { ask, counts } = yield* start
    yield* forkNow(ask(5000))
    const long = yield* forkNow(ask(60_000))
    yield* TestClock.adjust(5100)
    yield* Fiber.interrupt(long)
    yield* forkNow(ask(100))
    yield* TestClock.adjust(499)
    expect(counts).toEqual({ begun: 2, finished: 1, killed: 0 })
    yield* TestClock.adjust(1)
    expect(counts).toEqual({ begun: 3, finished: 1, killed: 1 })
  })
)

it.effect("a query that gets the child but does not use it passes it on", () =>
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
    const calls = yield* Effect.replicateEffect(forkNow(ask(1)), 1 + 1024)
    expect(yield* Effect.flip(ask(1))).toMatchObject({ _tag: "Overloaded", bound: "maxSlowQueries" })
    expect(calls.at(-1)!.pollUnsafe()).toBeUndefined()
  })
)

it.effect("when one caller in four leaves, the others are all answered", () =>
  Effect.gen(function* () {
    const { ask } = yield* start
    const calls = yield* Effect.replicateEffect(forkNow(ask(100)), 40)
    const leaving = calls.filter((_, at) => at % 4 === 3)
    for (const call of leaving) {
      yield* TestClock.adjust(150)
      yield* Fiber.interrupt(call)
      yield* TestClock.adjust(150)
    }
    yield* TestClock.adjust(1000)
    expect(yield* Fiber.joinAll(calls.filter((call) => !leaving.includes(call)))).toHaveLength(30)
  })
)
