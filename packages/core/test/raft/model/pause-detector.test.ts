/**
 * Tests `PauseDetector`, which measures how long the process was _paused_, for example by a blocked event
 * loop. Its timer _ticks_ regularly, and the time by which a tick is late counts as a pause.
 *
 * The timer runs on the `TestClock`. A test simulates a pause by advancing only the clock that the detector
 * reads.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { PauseDetector } from "../../../src/internal/raft/model/PauseDetector.ts"

/** The detector ticks five times per election timeout, which is 500 ms here. */
const tickMillis = 100

/** Starts a detector at time 0. `now` reads its clock, and `block` lets time pass in which no timer fires. */
const startDetector = Effect.gen(function* () {
  const clock = yield* TestClock.testClockWith(Effect.succeed)
  let blockedMillis = 0
  const now = () => clock.currentTimeMillisUnsafe() + blockedMillis
  const detector = new PauseDetector({ electionTimeoutMillis: 500 }, now)
  yield* Effect.forkScoped(detector.run, { startImmediately: true })
  const block = (millis: number) => {
    blockedMillis += millis
  }
  return { detector, now, block }
})

describe("a pause detector", () => {
  it.effect("sees no pause in timers that are a little late", () =>
    Effect.gen(function* () {
      const { block, now, detector } = yield* startDetector
      for (let tick = 0; tick < 10; tick++) {
        // A fifth of a tick is the most that is tolerated.
        block(20)
        yield* TestClock.adjust(tickMillis)
      }
      assert.strictEqual(detector.totalAt(now()), 0)
    })
  )

  it.effect(
    "reports a pause before its own timer has fired, and how much of it came after a given time",
    () =>
      Effect.gen(function* () {
        const { block, now, detector } = yield* startDetector
        // The first tick is due at 100 ms, so the pause lasts from then until 1,100 ms.
        block(1100)
        assert.strictEqual(detector.totalAt(now()), 1000)
        assert.strictEqual(detector.pausedSince(0, now()), 1000)
        assert.strictEqual(detector.pausedSince(600, now()), 500)
        assert.strictEqual(detector.pausedSince(1100, now()), 0)
      })
  )

  it.effect("counts the time until each tick is due as running time, however late the tick then is", () =>
    Effect.gen(function* () {
      const { block, now, detector } = yield* startDetector
      for (let tick = 0; tick < 10; tick++) {
        block(5000)
        yield* TestClock.adjust(tickMillis)
      }
      assert.strictEqual(now() - detector.totalAt(now()), 10 * tickMillis)
      assert.strictEqual(now() - detector.pausedSince(0, now()), 10 * tickMillis)
    })
  )

  it.effect(
    "counts an fsync that blocks the event loop as a pause, but leaves it out of the process's own pauses",
    () =>
      Effect.gen(function* () {
        const { block, now, detector } = yield* startDetector
        const pausedMillis = () => ({ total: detector.totalAt(now()), own: detector.ownTotalAt(now()) })

        // An fsync blocks for 600 ms. The first 100 ms, until the tick is due, count as running time.
        block(600)
        detector.onBlockingFsync(600)
        assert.deepStrictEqual(pausedMillis(), { total: 500, own: 0 })

        // The pause continues for 300 ms, of which an fsync takes only 5 ms.
        block(300)
        detector.onBlockingFsync(5)
        assert.deepStrictEqual(pausedMillis(), { total: 800, own: 295 })
      })
  )
})
