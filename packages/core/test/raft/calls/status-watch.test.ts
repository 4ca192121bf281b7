/** Calls that wait for a change of the status share one subscription, and a timer for each deadline. */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as TestClock from "effect/testing/TestClock"
import { makeStatusWatch } from "../../../src/internal/raft/calls/AtLeader.ts"
import { statusOf } from "../../../src/internal/raft/node/Node.ts"
import { follower } from "../../support/consensus/Harness.ts"

const setUp = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  const status = yield* SubscriptionRef.make(statusOf(follower({ term: 1 }).state, false))
  const timers = yield* FiberSet.make()
  const watch = makeStatusWatch(
    status,
    () => clock.currentTimeMillisUnsafe(),
    yield* FiberSet.runtime(timers)()
  )
  yield* Effect.forkScoped(watch.run, { startImmediately: true })
  const woken: Array<number> = []
  const wait = (dueMillis: number) =>
    Effect.forkScoped(
      Effect.map(watch.next(dueMillis), () => woken.push(dueMillis)),
      { startImmediately: true }
    )
  const change = SubscriptionRef.update(status, (last) => ({ ...last, role: "Candidate" as const }))
  return { watch, timers, woken, wait, change }
})

it.effect("thousands of calls with one deadline have one timer, and all continue at the next change", () =>
  Effect.gen(function* () {
    const { change, timers, wait, woken } = yield* setUp
    for (let at = 0; at < 5000; at++) yield* wait(500)
    assert.deepStrictEqual([woken.length, yield* FiberSet.size(timers)], [0, 1])
    yield* change
    yield* TestClock.adjust(1)
    assert.deepStrictEqual([woken.length, yield* FiberSet.size(timers)], [5000, 0])
  })
)

it.effect("without a change, each call continues at its own deadline", () =>
  Effect.gen(function* () {
    const { wait, woken } = yield* setUp
    yield* Effect.forEach([300, 100], wait)
    yield* TestClock.adjust(99)
    assert.deepStrictEqual(woken, [])
    yield* TestClock.adjust(1)
    assert.deepStrictEqual(woken, [100])
    yield* TestClock.adjust(200)
    assert.deepStrictEqual(woken, [100, 300])
  })
)

it.effect("a change between the call and the wait is not missed", () =>
  Effect.gen(function* () {
    const { change, watch } = yield* setUp
    const changed = watch.next(60_000)
    yield* change
    const fiber = yield* Effect.forkChild(changed)
    yield* TestClock.adjust(1)
    assert.isDefined(fiber.pollUnsafe())
  })
)
