/** How long a program blocked its event loop, and how much of that time was garbage collection. */
import { assert, describe, it } from "@effect/vitest"
import * as LoopHold from "../src/probe/LoopHold.ts"

describe("the longest blocking of the event loop", () => {
  it("is measured with and without garbage collections", () => {
    const holds = [
      { start: 100, end: 130 },
      { start: 200, end: 212 }
    ]
    const collections = [
      { start: 90, end: 105 },
      { start: 110, end: 125 },
      { start: 140, end: 160 }
    ]
    assert.deepStrictEqual(LoopHold.longest(holds, collections), {
      longestHoldMillis: 30,
      longestOwnHoldMillis: 12
    })
  })

  it("is 0 if the loop was never blocked", () => {
    assert.deepStrictEqual(LoopHold.longest([], [{ start: 1, end: 9 }]), {
      longestHoldMillis: 0,
      longestOwnHoldMillis: 0
    })
  })

  it("is measured while the program computes", async () => {
    const longestHold = LoopHold.watch()
    await new Promise((resolve) => setTimeout(resolve, 5))
    const busyUntil = performance.now() + 30
    while (performance.now() < busyUntil);
    await new Promise((resolve) => setTimeout(resolve, 5))
    assert.isAbove(longestHold().longestHoldMillis, 0)
  })
})
