/**
 * Tests `makeStatusWatch`, with which calls wait until the node's status changes, for example because a
 * leader was elected, or until their deadline. The calls share one subscription, and one timer for each
 * deadline. There is no node here: the tests change the status themselves, and use Effect's `TestClock`.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as TestClock from "effect/testing/TestClock"
import { makeStatusWatch } from "../../../src/internal/raft/calls/AtLeader.ts"
import { statusOf } from "../../../src/internal/raft/node/Node.ts"
import { follower } from "../../support/consensus/Harness.ts"

/** Starts a watch on the status of a follower. */
const setUp = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  const status = yield* SubscriptionRef.make(statusOf(follower({ term: 1 }).state, false))
  // The watch forks one fiber for each timer, so the size of this set is the number of timers.
  const timers = yield* FiberSet.make()
  const watch = makeStatusWatch(
    status,
    () => clock.currentTimeMillisUnsafe(),
    yield* FiberSet.runtime(timers)()
  )
  yield* Effect.forkScoped(watch.run, { startImmediately: true })
  /** The deadlines of the calls that have continued, in the order in which they did. */
  const woken: Array<number> = []
  /** Starts a call that waits for the next change, or until `dueMillis`. */
  const startWaiting = (dueMillis: number) =>
    Effect.forkScoped(
      Effect.map(watch.next(dueMillis), () => woken.push(dueMillis)),
      { startImmediately: true }
    )
  const changeStatus = SubscriptionRef.update(status, (last) => ({ ...last, role: "Candidate" as const }))
  return { watch, timers, woken, startWaiting, changeStatus }
})

it.effect("thousands of calls with one deadline have one timer, and all continue at the next change", () =>
  Effect.gen(function* () {
    const { changeStatus, timers, startWaiting, woken } = yield* setUp
    const callCount = 5000
    const dueMillis = 500
    for (let call = 0; call < callCount; call++) yield* startWaiting(dueMillis)
    assert.strictEqual(woken.length, 0)
    assert.strictEqual(yield* FiberSet.size(timers), 1)

    yield* changeStatus
    yield* TestClock.adjust(1)
    assert.strictEqual(woken.length, callCount)
    assert.strictEqual(yield* FiberSet.size(timers), 0)
  })
)

it.effect("without a change, each call continues at its own deadline", () =>
  Effect.gen(function* () {
    const { startWaiting, woken } = yield* setUp
    yield* Effect.forEach([300, 100], startWaiting)
    yield* TestClock.adjust(99)
    assert.deepStrictEqual(woken, [])
    yield* TestClock.adjust(1)
    assert.deepStrictEqual(woken, [100])
    yield* TestClock.adjust(200)
    assert.deepStrictEqual(woken, [100, 300])
  })
)

it.effect("a change is not missed if it happens after `next` was called, but before its Effect runs", () =>
  Effect.gen(function* () {
    const { changeStatus, watch } = yield* setUp
    const changed = watch.next(60_000)
    yield* changeStatus
    const fiber = yield* Effect.forkChild(changed)
    yield* TestClock.adjust(1)
    assert.isDefined(fiber.pollUnsafe())
  })
)
