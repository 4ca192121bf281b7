/**
 * `RaftPersistedQueue`, our store for Effect's `PersistedQueue`, on one node in memory and under `TestClock`.
 *
 * The first group of tests also runs against Effect's own stores, in memory and in SQLite, to show that ours
 * behaves like them. The tests after it are about ours alone. There, a process _claims_ an element to work on
 * it, and _settles_ the claim by reporting the outcome. A claim that is not renewed expires after 30
 * seconds.
 */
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

/**
 * Opens the queue that most tests use. A failed element is retried after a minute, for three attempts in all.
 */
const openNumbers = PersistedQueue.make({
  name: "numbers",
  schema: Schema.Int,
  maxAttempts: 3,
  retrySchedule: Schedule.spaced("1 minute")
})

type Numbers = Effect.Success<typeof openNumbers>

/** Waits for an element, completes it, and returns its value and the number of this attempt. */
const takeOne = (queue: Numbers) => queue.take((value, { attempts }) => Effect.succeed({ value, attempts }))

/** Lets the other fibers run, and lets a store that polls for elements poll again. */
const passSecond = TestClock.adjust("1 second")

/** Lets several seconds pass one by one, so that the other fibers run in between. */
const passSeconds = (seconds: number) => Effect.replicateEffect(passSecond, seconds, { discard: true })

/**
 * Like `takeOne`, for an element that is already in the queue. It advances the clock for a store that polls.
 */
const takeNow = Effect.fnUntraced(function* (queue: Numbers) {
  const taken = yield* Effect.forkChild(takeOne(queue))
  yield* passSecond
  return yield* Fiber.join(taken)
})

/**
 * Takes an element in a new fiber, whose handler keeps working until the test completes `end`, with a success
 * or a failure. `attempts` is the number of this attempt.
 */
const takeAndHold = Effect.fnUntraced(function* (queue: Numbers) {
  const started = yield* Deferred.make<number>()
  const end = yield* Deferred.make<void, string>()
  const fiber = yield* queue
    .take((_, { attempts }) => Effect.andThen(Deferred.succeed(started, attempts), Deferred.await(end)))
    .pipe(Effect.forkChild)
  yield* passSecond
  return { attempts: yield* Deferred.await(started), end, fiber }
})

describe.each(Object.entries(queueStores))("the queue store %s", (_name, { hasTestClock, layer: store }) => {
  type Services = PersistedQueue.PersistedQueueStore | PersistedQueue.PersistedQueueFactory
  /** Runs a test with an empty queue in this store. */
  const withQueue = <A, E>(program: (queue: Numbers) => Effect.Effect<A, E, Services>) =>
    Effect.flatMap(openNumbers, program).pipe(
      Effect.provide(PersistedQueue.layer.pipe(Layer.provideMerge(store)))
    )

  it.effect("delivers elements in order, and makes a taker wait while the queue is empty", () =>
    withQueue((queue) =>
      Effect.gen(function* () {
        for (const value of [1, 2, 3]) yield* queue.offer(value)
        // This fiber takes three elements, and then has to wait for the other two.
        const taken = yield* Effect.forkChild(Effect.replicateEffect(takeOne(queue), 5))
        yield* passSeconds(2)
        yield* queue.offer(4)
        yield* queue.offer(5)
        yield* passSecond
        assert.deepStrictEqual(
          yield* Fiber.join(taken),
          [1, 2, 3, 4, 5].map((value) => ({ value, attempts: 1 }))
        )
      })
    )
  )

  it.effect("gives each of many waiting fibers a different element", () =>
    withQueue((queue) =>
      Effect.gen(function* () {
        const values = Array.from({ length: 100 }, (_, i) => i)
        const taken = yield* Effect.forkChild(
          Effect.forEach(values, () => takeOne(queue), { concurrency: "unbounded" })
        )
        yield* passSecond
        yield* Effect.forEach(values, (value) => queue.offer(value), { concurrency: "unbounded" })
        yield* passSeconds(2)
        const found = yield* Fiber.join(taken)
        assert.deepStrictEqual(
          found.map(({ value }) => value).toSorted((a, b) => a - b),
          values
        )
      })
    )
  )

  it.effect("does not count an attempt that was interrupted, and delivers the element again", () =>
    withQueue((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1)
        // Five interruptions are more than `maxAttempts`.
        for (let i = 0; i < 5; i++) {
          const { attempts, fiber } = yield* takeAndHold(queue)
          assert.strictEqual(attempts, 1)
          yield* Fiber.interrupt(fiber)
        }
        assert.deepStrictEqual(yield* takeNow(queue), { value: 1, attempts: 1 })
      })
    )
  )

  it.effect(
    "ignores an offer with the id of an earlier element, until that element has been cleaned up",
    () =>
      withQueue((queue) =>
        Effect.gen(function* () {
          yield* queue.offer(1, { id: "a" })
          // The offer of 2 comes while the first element is pending, and that of 3 after it has completed.
          yield* queue.offer(2, { id: "a" })
          yield* takeNow(queue)
          yield* queue.offer(3, { id: "a" })
          const taken = yield* Effect.forkChild(takeOne(queue))
          yield* passSecond

          // After the cleanup, the id is free again.
          yield* PersistedQueue.PersistedQueueStore.use(({ cleanup }) =>
            cleanup({ timeToLive: Duration.zero, failedTimeToLive: undefined })
          )
          yield* queue.offer(4, { id: "a" })
          yield* passSecond
          assert.deepStrictEqual(yield* Fiber.join(taken), { value: 4, attempts: 1 })
        })
      )
  )

  it.effect(
    "with deduplicate: untilExecuted, ignores an offer only while the element with its id is unfinished",
    () =>
      withQueue((queue) =>
        Effect.gen(function* () {
          const options = { id: "a", deduplicate: "untilExecuted" } as const
          yield* queue.offer(1, options)
          const first = yield* takeAndHold(queue)
          // This offer is ignored, because the first element is being processed.
          yield* queue.offer(2, options)
          yield* Deferred.succeed(first.end, undefined)
          yield* Fiber.join(first.fiber)

          // Now the id is free. The offer of 3 takes it, so that of 4 is ignored.
          yield* queue.offer(3, options)
          yield* queue.offer(4, options)
          assert.deepStrictEqual(yield* takeNow(queue), { value: 3, attempts: 1 })
        })
      )
  )

  it.effect("skips an element that does not match the schema, and delivers the next one", () =>
    withQueue((queue) =>
      Effect.gen(function* () {
        // This is the same queue, opened with another schema.
        const texts = yield* PersistedQueue.make({ name: "numbers", schema: Schema.String })
        yield* texts.offer("no number")
        yield* queue.offer(1)
        assert.deepStrictEqual(yield* takeNow(queue), { value: 1, attempts: 1 })
      })
    )
  )

  // SQLite has its own clock, which `TestClock` can't advance, so the remaining tests leave it out.
  if (!hasTestClock) return

  it.effect("delivers a failed element again after the delay of the retry schedule, up to maxAttempts", () =>
    withQueue((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1)
        const deliveries: Array<{ value: number; attempts: number }> = []
        const attempt = (attempts: number) => ({ value: 1, attempts })
        const failing = queue.take((value, { attempts }) => {
          deliveries.push({ value, attempts })
          return Effect.fail("broken")
        })
        yield* Effect.forkChild(Effect.forever(Effect.exit(failing)))
        yield* passSecond
        // After 59 seconds, the retry is not due yet.
        yield* TestClock.adjust("58 seconds")
        assert.deepStrictEqual(deliveries, [attempt(1)])

        // After a minute, it is.
        yield* TestClock.adjust("3 seconds")
        yield* passSecond
        assert.deepStrictEqual(deliveries, [attempt(1), attempt(2)])

        // The third attempt is the last.
        yield* TestClock.adjust("10 minutes")
        yield* passSecond
        assert.deepStrictEqual(deliveries, [attempt(1), attempt(2), attempt(3)])
      })
    )
  )

  it.effect("delivers a delayed element only when it is due, and lets a later element overtake it", () =>
    withQueue((queue) =>
      Effect.gen(function* () {
        yield* queue.offer(1, { delay: "1 minute" })
        const taken = yield* Effect.forkChild(Effect.replicateEffect(takeOne(queue), 2))
        yield* queue.offer(2)
        yield* TestClock.adjust("59 seconds")
        // The fiber is still waiting for its second element.
        assert.isUndefined(taken.pollUnsafe())
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(
          (yield* Fiber.join(taken)).map(({ value }) => value),
          [2, 1]
        )
      })
    )
  )

  it.effect("fails `take` with the error of its handler", () =>
    withQueue((queue) =>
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

/** Effect's queues on our store. It needs a `ClusterMachine`. */
const raftQueues = PersistedQueue.layer.pipe(Layer.provide(RaftPersistedQueue.layer))

/** The same on a node in memory, whose state machine the test can also call directly. */
const raftQueuesAndMachine = Layer.provideMerge(raftQueues, ClusterMachine.layerMemory)

/** A `ClusterMachine` in memory that loses messages while the test sets one of the `faults`. */
const makeLossyMachine = () => {
  const faults = {
    /** A settlement never reaches the state machine. */
    losesSettlements: false,
    /** A claim takes effect, but its answer never arrives. */
    losesClaimAnswers: false
  }
  const machine = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({
      ...service,
      SettleElement: (...args: Parameters<typeof service.SettleElement>) =>
        Effect.suspend(() => (faults.losesSettlements ? Effect.never : service.SettleElement(...args))),
      ClaimElements: (...args: Parameters<typeof service.ClaimElements>) =>
        Effect.tap(service.ClaimElements(...args), () =>
          faults.losesClaimAnswers ? Effect.never : Effect.void
        )
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  return { faults, machine }
}

/** Opens the queue in a new instance of the store, which stands for a process and stops with `scope`. */
const startProcess = (scope: Scope.Scope) =>
  Effect.flatMap(Layer.buildWithScope(Layer.fresh(raftQueues), scope), (context) =>
    Effect.provideContext(openNumbers, context)
  )

/** Appends a command that claims nothing to the log, and returns its log index. */
const appendProbe = ClusterMachine.use((machine) =>
  machine.ClaimElements({
    queue: "other",
    consumer: "test",
    claim: 0,
    count: 0,
    maxAttempts: 1,
    ttlMillis: 1
  })
).pipe(Effect.map(({ index }) => index))

describe("RaftPersistedQueue without faults", () => {
  // The limit is sent in a command, where numbers must be finite.
  it.effect("a queue whose maxAttempts is Infinity delivers elements", () =>
    Effect.gen(function* () {
      const queue = yield* PersistedQueue.make({ name: "endless", schema: Schema.Int, maxAttempts: Infinity })
      yield* queue.offer(1)
      assert.deepStrictEqual(yield* takeNow(queue), { value: 1, attempts: 1 })
    }).pipe(Effect.provide(PersistedQueue.layer.pipe(Layer.provide(queueStores.RaftPersistedQueue.layer))))
  )

  it.effect("fibers that wait for an element send no commands until one is offered", () =>
    Effect.gen(function* () {
      const queue = yield* openNumbers
      const taken = yield* Effect.forkChild(Effect.all([takeOne(queue), takeOne(queue)], { concurrency: 2 }))
      yield* passSeconds(3)

      // In an hour of waiting, the log grows only by the probe.
      const startIndex = yield* appendProbe
      yield* TestClock.adjust("1 hour")
      const idleIndex = yield* appendProbe
      assert.strictEqual(idleIndex, startIndex + 1)

      // One element costs three commands: its offer, its claim and its completion. The fourth is the probe.
      yield* queue.offer(1)
      yield* passSeconds(2)
      assert.strictEqual(yield* appendProbe, idleIndex + 4)

      // Let the other fiber end too.
      yield* queue.offer(2)
      yield* Fiber.join(taken)
    }).pipe(Effect.provide(raftQueuesAndMachine))
  )
})

describe("RaftPersistedQueue when a process dies or messages are lost", () => {
  it.effect(
    "a waiting fiber takes over the element of a dead process, even if it never saw the element as pending",
    () =>
      Effect.gen(function* () {
        const machine = yield* ClusterMachine
        const queue = yield* openNumbers
        const taken = yield* Effect.forkChild(takeOne(queue))
        yield* passSecond

        // The test plays the other process, which claims the element and then never renews or settles the
        // claim.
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

        // The claim expires, and counts as the first attempt.
        yield* TestClock.adjust("1 minute")
        assert.deepStrictEqual(taken.pollUnsafe(), Exit.succeed({ value: 1, attempts: 2 }))
      }).pipe(Effect.provide(raftQueuesAndMachine))
  )

  // A process renews all of its claims on a queue together. So while it works on a second element, its claim
  // on the first does not expire. If it gave up reporting the first one's failure, that element would be
  // stuck.
  it.effect(
    "an element whose failure could not be reported for a minute is retried, although its process still holds another",
    () => {
      const { faults, machine } = makeLossyMachine()
      return Effect.gen(function* () {
        const queue = yield* openNumbers
        yield* queue.offer(1)
        yield* queue.offer(2)
        const first = yield* takeAndHold(queue)
        const second = yield* takeAndHold(queue)

        // The first handler fails. Its `take` ends, although the report does not reach the state machine.
        faults.losesSettlements = true
        yield* Deferred.fail(first.end, "broken")
        yield* TestClock.adjust("1 minute")
        assert.deepStrictEqual(yield* Fiber.await(first.fiber), Exit.fail("broken"))

        // Reports get through again.
        faults.losesSettlements = false
        const taken = yield* Effect.forkChild(takeOne(queue))
        yield* TestClock.adjust("5 minutes")
        assert.deepStrictEqual(taken.pollUnsafe(), Exit.succeed({ value: 1, attempts: 2 }))
        yield* Fiber.interrupt(second.fiber)
      }).pipe(Effect.provide(Layer.provide(raftQueues, machine)))
    }
  )

  it.effect(
    "a process that stops while its claim is unanswered returns the element at once, without using up an attempt",
    () => {
      const { faults, machine } = makeLossyMachine()
      return Effect.gen(function* () {
        // The first process claims the element, but does not learn that it has got it.
        const firstScope = yield* Scope.make()
        const firstQueue = yield* startProcess(firstScope)
        const waiting = yield* Effect.forkChild(takeOne(firstQueue))
        yield* passSecond
        faults.losesClaimAnswers = true
        yield* firstQueue.offer(1)
        yield* passSecond
        faults.losesClaimAnswers = false

        // It stops, which ends its waiting fiber.
        yield* Scope.close(firstScope, Exit.void)
        assert.isTrue(Exit.isFailure(yield* Fiber.await(waiting)))

        // The second process gets the element within three seconds, long before the claim would have expired.
        const secondQueue = yield* Effect.flatMap(Effect.scope, startProcess)
        const taken = yield* Effect.forkChild(takeOne(secondQueue))
        yield* passSeconds(3)
        assert.deepStrictEqual(taken.pollUnsafe(), Exit.succeed({ value: 1, attempts: 1 }))
      }).pipe(Effect.scoped, Effect.provide(machine))
    }
  )
})
