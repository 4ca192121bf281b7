/** How long a process blocked its event loop, and how much of that time was garbage collection. */
import { assert, describe, it } from "@effect/vitest"
import * as LoopDelay from "../src/probe/LoopDelay.ts"

describe("the longest blocking of the event loop", () => {
  it("is measured with and without garbage collections", () => {
    const delays = [
      { start: 100, end: 130 },
      { start: 200, end: 212 }
    ]
    const collections = [
      { start: 90, end: 105 },
      { start: 110, end: 125 },
      { start: 140, end: 160 }
    ]
    assert.deepStrictEqual(LoopDelay.longest(delays, collections), {
      longestDelayMillis: 30,
      longestOwnDelayMillis: 12
    })
  })

  it("is 0 if the loop was never blocked", () => {
    assert.deepStrictEqual(LoopDelay.longest([], [{ start: 1, end: 9 }]), {
      longestDelayMillis: 0,
      longestOwnDelayMillis: 0
    })
  })

  it("is measured while the process computes", async () => {
    const longestDelay = LoopDelay.watch()
    await new Promise((resolve) => setTimeout(resolve, 5))
    const busyUntil = performance.now() + 30
    while (performance.now() < busyUntil);
    await new Promise((resolve) => setTimeout(resolve, 5))
    assert.isAbove(longestDelay().longestDelayMillis, 0)
  })
})
