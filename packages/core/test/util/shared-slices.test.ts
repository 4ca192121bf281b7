/**
 * Tests the _rest_ of shared time slices (`TimeSlice.makeShared`). After a slow piece of work, the next one
 * has to wait for a while, so that the node's other fibers get several ticks of the event loop.
 *
 * There are two fake clocks. The slices measure work with the variable `nowMillis`, and they sleep on
 * Effect's `TestClock`.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as TimeSlice from "../../src/internal/util/TimeSlice.ts"

const sliceMillis = 5
const maxRestMillis = 50

/**
 * A rest lasts as long as the slow work took, up to `maxRestMillis`. So this read causes the longest rest.
 */
const slowReadMillis = 200

it.effect("a read right after a slow one waits 50 ms, but not if that time has already passed", () =>
  Effect.gen(function* () {
    let nowMillis = 0
    let finishedReads = 0
    const slices = yield* TimeSlice.makeShared(() => nowMillis, sliceMillis, maxRestMillis)
    yield* Effect.forkScoped(slices.serve, { startImmediately: true })
    const slowRead = slices.run(() => {
      nowMillis += slowReadMillis
      finishedReads += 1
    })

    // The first read runs at once, and the second has to wait for exactly one rest.
    yield* slowRead
    yield* Effect.forkChild(slowRead, { startImmediately: true })
    yield* Effect.yieldNow
    yield* TestClock.adjust(maxRestMillis - 1)
    expect(finishedReads).toBe(1)
    yield* TestClock.adjust(1)
    expect(finishedReads).toBe(2)

    // The third read comes after an idle time as long as a rest. If it slept nevertheless, the test would
    // hang, because the `TestClock` does not move again.
    nowMillis += maxRestMillis
    yield* slowRead
    expect(finishedReads).toBe(3)
  })
)
