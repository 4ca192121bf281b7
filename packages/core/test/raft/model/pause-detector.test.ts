import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { PauseDetector } from "../../../src/internal/raft/model/PauseDetector.ts"

/** A detector that ticks every 100 ms. `block` lets time pass in which no timer fires. */
const start = Effect.gen(function* () {
  const clock = yield* TestClock.testClockWith(Effect.succeed)
  let blockedMillis = 0
  const now = () => clock.currentTimeMillisUnsafe() + blockedMillis
  const pauses = new PauseDetector({ electionTimeoutMillis: 500 }, now)
  yield* Effect.forkScoped(pauses.run, { startImmediately: true })
  return { pauses, now, block: (millis: number) => void (blockedMillis += millis) }
})

describe("a pause detector", () => {
  it.effect("sees no pause in timers that are a little late", () =>
    Effect.gen(function* () {
      const { block, now, pauses } = yield* start
      for (let tick = 0; tick < 10; tick++) {
        block(20)
        yield* TestClock.adjust(100)
      }
      assert.strictEqual(pauses.totalAt(now()), 0)
    })
  )

  it.effect("tells a pause before its own timer has fired, and says how much of it lies after a time", () =>
    Effect.gen(function* () {
      const { block, now, pauses } = yield* start
      block(1100)
      assert.strictEqual(pauses.totalAt(now()), 1000)
      assert.deepStrictEqual(
        [0, 600, 1100].map((since) => pauses.pausedSince(since, now())),
        [1000, 500, 0]
      )
    })
  )

  it.effect("counts a tick as running time, however late it is", () =>
    Effect.gen(function* () {
      const { block, now, pauses } = yield* start
      for (let tick = 0; tick < 10; tick++) {
        block(5000)
        yield* TestClock.adjust(100)
      }
      assert.strictEqual(now() - pauses.totalAt(now()), 1000)
      assert.strictEqual(now() - pauses.pausedSince(0, now()), 1000)
    })
  )

  it.effect("counts an fsync that blocks the event loop as a pause, but blames the disk", () =>
    Effect.gen(function* () {
      const { block, now, pauses } = yield* start
      block(600)
      pauses.onBlockingFsync(600)
      assert.deepStrictEqual([pauses.totalAt(now()), pauses.ownTotalAt(now())], [500, 0])
      block(300)
      pauses.onBlockingFsync(5)
      assert.deepStrictEqual([pauses.totalAt(now()), pauses.ownTotalAt(now())], [800, 295])
    })
  )
})
