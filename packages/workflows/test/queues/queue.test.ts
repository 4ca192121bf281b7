/** `PersistedQueueStore`: the same tests for our store and those of Effect. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import { queueStores } from "../support/QueueStores.ts"

const numbers = PersistedQueue.make({
  name: "numbers",
  schema: Schema.Int,
  maxAttempts: 3,
  retrySchedule: Schedule.spaced("1 minute")
})

type Numbers = Effect.Success<typeof numbers>

const takeOne = (queue: Numbers) => queue.take((value, { attempts }) => Effect.succeed({ value, attempts }))

/** Lets other fibers run, and a store that asks in intervals ask again. */
const pass = TestClock.adjust("1 second")

/** Takes an element that is there. */
const takeNow = Effect.fnUntraced(function* (queue: Numbers) {
  const taken = yield* Effect.forkChild(takeOne(queue))
  yield* pass
  return yield* Fiber.join(taken)
})

/** Takes an element, and returns what happens with it when the test says so. */
const hold = Effect.fnUntraced(function* (queue: Numbers) {
  const started = yield* Deferred.make<number>()
  const end = yield* Deferred.make<void, string>()
  const fiber = yield* queue
    .take((_, { attempts }) => Effect.andThen(Deferred.succeed(started, attempts), Deferred.await(end)))
    .pipe(Effect.forkChild)
  yield* pass
  return { attempts: yield* Deferred.await(started), end, fiber }
})

describe.each(Object.entries(queueStores))("%s", (_name, { hasTestClock, layer: store }) => {
  type Services = PersistedQueue.PersistedQueueStore | PersistedQueue.PersistedQueueFactory
  const run = <A, E>(program: (queue: Numbers) => Effect.Effect<A, E, Services>) =>
    Effect.flatMap(numbers, program).pipe(
      Effect.provide(PersistedQueue.layer.pipe(Layer.provideMerge(store)))
    )

  it.effect("delivers elements in order, and then lets fibers wait for the next ones", () =>
    run((queue) =>
      Effect.gen(function* () {
        for (const value of [1, 2, 3]) yield* queue.offer(value)
        const taken = yield* Effect.forkChild(Effect.replicateEffect(takeOne(queue), 5))
        yield* pass
        yield* pass
        yield* queue.offer(4)
        yield* queue.offer(5)
        yield* pass
        assert.deepStrictEqual(
          yield* Fiber.join(taken),
          [1, 2, 3, 4, 5].map((value) => ({ value, attempts: 1 }))
        )
      })
    )
  )

  it.effect("gives each of many waiting fibers another element", () =>
    run((queue) =>
      Effect.gen(function* () {
        const values = Array.from({ length: 100 }, (_, i) => i)
        const taken = yield* Effect.forkChild(
          Effect.forEach(values, () => takeOne(queue), { concurrency: "unbounded" })
        )
        yield* pass
        yield* Effect.forEach(values, (value) => queue.offer(value), { concurrency: "unbounded" })
        yield* pass
        yield* pass
        const found = yield* Fiber.join(taken)
        assert.deepStrictEqual(
          found.map(({ value }) => value).toSorted((a, b) => a - b),
          values
        )
      })
    )
  )

  it.effect("does not count an attempt that was interrupted, and delivers the element again", () =>
    run((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1)
        for (let i = 0; i < 5; i++) {
          const { attempts, fiber } = yield* hold(queue)
          assert.strictEqual(attempts, 1)
          yield* Fiber.interrupt(fiber)
        }
        assert.deepStrictEqual(yield* takeNow(queue), { value: 1, attempts: 1 })
      })
    )
  )

  it.effect("ignores an element whose id is known, until the first one was removed", () =>
    run((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1, { id: "a" })
        yield* queue.offer(2, { id: "a" })
        yield* takeNow(queue)
        yield* queue.offer(3, { id: "a" })
        const taken = yield* Effect.forkChild(takeOne(queue))
        yield* pass
        yield* PersistedQueue.PersistedQueueStore.use(({ cleanup }) =>
          cleanup({ timeToLive: Duration.zero, failedTimeToLive: undefined })
        )
        yield* queue.offer(4, { id: "a" })
        yield* pass
        assert.deepStrictEqual(yield* Fiber.join(taken), { value: 4, attempts: 1 })
      })
    )
  )

  it.effect(
    "ignores an element only until the one with its id is executed, if the application wants that",
    () =>
      run((queue) =>
        Effect.gen(function* () {
          const options = { id: "a", deduplicate: "untilExecuted" } as const
          yield* queue.offer(1, options)
          const first = yield* hold(queue)
          yield* queue.offer(2, options)
          yield* Deferred.succeed(first.end, undefined)
          yield* Fiber.join(first.fiber)
          yield* queue.offer(3, options)
          yield* queue.offer(4, options)
          assert.deepStrictEqual(yield* takeNow(queue), { value: 3, attempts: 1 })
        })
      )
  )

  it.effect("leaves out an element that does not match the schema", () =>
    run((queue) =>
      Effect.gen(function* () {
        const texts = yield* PersistedQueue.make({ name: "numbers", schema: Schema.String })
        yield* texts.offer("no number")
        yield* queue.offer(1)
        assert.deepStrictEqual(yield* takeNow(queue), { value: 1, attempts: 1 })
      })
    )
  )

  if (!hasTestClock) return

  it.effect(
    "delivers an element again after the pause of the retry schedule, up to the largest number of attempts",
    () =>
      run((queue) =>
        Effect.gen(function* () {
          yield* queue.offer(1)
          const seen: Array<number> = []
          const failing = queue.take((value, { attempts }) => {
            seen.push(value * 10 + attempts)
            return Effect.fail("broken")
          })
          yield* Effect.forkChild(Effect.forever(Effect.exit(failing)))
          yield* pass
          yield* TestClock.adjust("58 seconds")
          assert.deepStrictEqual(seen, [11])
          yield* TestClock.adjust("3 seconds")
          yield* pass
          assert.deepStrictEqual(seen, [11, 12])
          yield* TestClock.adjust("10 minutes")
          yield* pass
          assert.deepStrictEqual(seen, [11, 12, 13])
        })
      )
  )

  it.effect("delivers a delayed element when it is due, and others before it", () =>
    run((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1, { delay: "1 minute" })
        const taken = yield* Effect.forkChild(Effect.replicateEffect(takeOne(queue), 2))
        yield* queue.offer(2)
        yield* TestClock.adjust("59 seconds")
        assert.isUndefined(taken.pollUnsafe())
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(
          (yield* Fiber.join(taken)).map(({ value }) => value),
          [2, 1]
        )
      })
    )
  )

  it.effect("returns the error of the handler", () =>
    run((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1)
        assert.deepStrictEqual(
          yield* Effect.exit(queue.take(() => Effect.fail("broken"))),
          Exit.fail("broken")
        )
      })
    )
  )
})

it.effect("a queue delivers elements although the number of their attempts has no limit", () =>
  Effect.gen(function* () {
    const queue = yield* PersistedQueue.make({ name: "endless", schema: Schema.Int, maxAttempts: Infinity })
    yield* queue.offer(1)
    assert.deepStrictEqual(yield* takeNow(queue), { value: 1, attempts: 1 })
  }).pipe(Effect.provide(PersistedQueue.layer.pipe(Layer.provide(queueStores.RaftPersistedQueue.layer))))
)

it.effect("fibers that wait for an element of a RaftPersistedQueue send no commands", () =>
  Effect.gen(function* () {
    const machine = yield* ClusterMachine
    const indexNow = Effect.map(
      machine.ClaimElements({
        queue: "other",
        consumer: "test",
        claim: 0,
        count: 0,
        maxAttempts: 1,
        ttlMillis: 1
      }),
      ({ index }) => index
    )
    const queue = yield* numbers
    const taken = yield* Effect.forkChild(Effect.all([takeOne(queue), takeOne(queue)], { concurrency: 2 }))
    yield* pass
    yield* pass
    yield* pass
    const before = yield* indexNow
    yield* TestClock.adjust("1 hour")
    assert.strictEqual(yield* indexNow, before + 1)
    // It is offered, claimed and completed.
    yield* queue.offer(1)
    yield* pass
    yield* pass
    assert.strictEqual(yield* indexNow, before + 5)
    yield* queue.offer(2)
    yield* Fiber.join(taken)
  }).pipe(
    Effect.provide(
      PersistedQueue.layer.pipe(
        Layer.provide(RaftPersistedQueue.layer),
        Layer.provideMerge(ClusterMachine.layerMemory)
      )
    )
  )
)

it.effect("a waiting fiber gets the element that another process claimed at once before it died", () =>
  Effect.gen(function* () {
    const machine = yield* ClusterMachine
    const queue = yield* numbers
    const taken = yield* Effect.forkChild(takeOne(queue))
    yield* pass
    const claim = {
      queue: "numbers",
      consumer: "dead",
      claim: 1,
      count: 1,
      maxAttempts: 3,
      ttlMillis: 30_000
    }
    const offer = {
      queue: "numbers",
      id: "1",
      element: "1",
      isCustomId: false,
      delayMillis: 0,
      untilExecuted: false
    }
    // The two commands are applied together, so the waiting process never sees the element as pending.
    const [, claimed] = yield* Effect.all([machine.OfferElement(offer), machine.ClaimElements(claim)], {
      concurrency: 2
    })
    assert.lengthOf(claimed.elements, 1)
    yield* TestClock.adjust("1 minute")
    assert.deepStrictEqual(taken.pollUnsafe(), Exit.succeed({ value: 1, attempts: 2 }))
  }).pipe(
    Effect.provide(
      PersistedQueue.layer.pipe(
        Layer.provide(RaftPersistedQueue.layer),
        Layer.provideMerge(ClusterMachine.layerMemory)
      )
    )
  )
)

it.effect(
  "an element whose end could not be saved for a minute is delivered again, although its process has others",
  () => {
    let isDown = false
    const machine = Layer.effect(
      ClusterMachine,
      Effect.map(ClusterMachine, (service) => ({
        ...service,
        SettleElement: (...args: Parameters<typeof service.SettleElement>) =>
          Effect.suspend(() => (isDown ? Effect.never : service.SettleElement(...args)))
      }))
    ).pipe(Layer.provide(ClusterMachine.layerMemory))
    return Effect.gen(function* () {
      const queue = yield* numbers
      yield* queue.offer(1)
      yield* queue.offer(2)
      const first = yield* hold(queue)
      const second = yield* hold(queue)
      isDown = true
      yield* Deferred.fail(first.end, "broken")
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(yield* Fiber.await(first.fiber), Exit.fail("broken"))
      isDown = false
      const taken = yield* Effect.forkChild(takeOne(queue))
      yield* TestClock.adjust("5 minutes")
      assert.deepStrictEqual(taken.pollUnsafe(), Exit.succeed({ value: 1, attempts: 2 }))
      yield* Fiber.interrupt(second.fiber)
    }).pipe(
      Effect.provide(
        PersistedQueue.layer.pipe(Layer.provide(RaftPersistedQueue.layer), Layer.provide(machine))
      )
    )
  }
)

it.effect(
  "an element that was claimed while its process stopped is delivered at once, and has lost no attempt",
  () => {
    let isCut = false
    const machine = Layer.effect(
      ClusterMachine,
      Effect.map(ClusterMachine, (service) => ({
        ...service,
        ClaimElements: (...args: Parameters<typeof service.ClaimElements>) =>
          Effect.tap(service.ClaimElements(...args), () => (isCut ? Effect.never : Effect.void))
      }))
    ).pipe(Layer.provide(ClusterMachine.layerMemory))
    return Effect.gen(function* () {
      const services = yield* Effect.context<ClusterMachine>()
      const start = (scope: Scope.Scope) =>
        Layer.buildWithScope(
          Layer.fresh(PersistedQueue.layer.pipe(Layer.provide(RaftPersistedQueue.layer))),
          scope
        ).pipe(
          Effect.provideContext(services),
          Effect.flatMap((context) => Effect.provideContext(numbers, context))
        )
      const stopped = yield* Scope.make()
      const queue = yield* start(stopped)
      const waiting = yield* Effect.forkChild(takeOne(queue))
      yield* pass
      isCut = true
      yield* queue.offer(1)
      yield* pass
      isCut = false
      yield* Scope.close(stopped, Exit.void)
      assert.isTrue(Exit.isFailure(yield* Fiber.await(waiting)))
      const next = yield* Effect.flatMap(Effect.scope, start)
      const taken = yield* Effect.forkChild(takeOne(next))
      yield* pass
      yield* pass
      yield* pass
      assert.deepStrictEqual(taken.pollUnsafe(), Exit.succeed({ value: 1, attempts: 1 }))
    }).pipe(Effect.scoped, Effect.provide(machine))
  }
)
