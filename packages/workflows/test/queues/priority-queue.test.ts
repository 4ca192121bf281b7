/** Compares `PriorityQueue` with a sorted array, under the same random operations. */
import { Rng } from "@effect-raft/testing/internal/Rng"
import { assert, describe, it } from "@effect/vitest"
import * as Order from "effect/Order"
import { PriorityQueue } from "../../src/internal/queues/PriorityQueue.ts"

describe("the PriorityQueue that orders the pending elements", () => {
  it("always returns its smallest value, during random additions and removals", () => {
    const rng = new Rng()
    const queue = new PriorityQueue<number>(Order.Number)
    /** The same values in a plain array, which is sorted before each comparison. */
    const expected: Array<number> = []
    for (let i = 0; i < 5000; i++) {
      if (rng.happens(0.6)) {
        const value = rng.within([0, 1000])
        queue.add(value)
        expected.push(value)
      } else {
        expected.sort((a, b) => a - b)
        assert.strictEqual(queue.peek(), expected[0])
        assert.strictEqual(queue.take(), expected.shift())
      }
    }
    assert.strictEqual(queue.size, expected.length)
  })
})
