/** Compares `SortedSet` with a sorted array, under the same random operations. */
import { Rng } from "@effect-raft/testing/internal/Rng"
import { assert, it } from "@effect/vitest"
import { SortedSet } from "../../../src/internal/machines/schedule/SortedSet.ts"

it("a SortedSet keeps its values in order while it grows to several chunks, and shrinks to nothing", () => {
  const rng = new Rng()
  const set = new SortedSet<number>((a, b) => a - b)
  /** The same values in a plain array, in ascending order. */
  const expected: Array<number> = []

  // A chunk holds at most 512 values, so these need at least four.
  for (let count = 0; count < 2000; count++) {
    const value = rng.next()
    set.add(value)
    expected.push(value)
  }
  expected.sort((a, b) => a - b)
  assert.deepStrictEqual(
    set.from(() => true, Infinity),
    expected
  )

  // Remove the first value, as a priority queue does, or else a random one.
  while (expected.length > 0) {
    assert.strictEqual(set.first(), expected[0])
    assert.strictEqual(set.last(), expected.at(-1))
    const index = rng.happens(0.5) ? 0 : Math.floor(rng.next() * expected.length)
    const [value] = expected.splice(index, 1)
    set.delete(value!)
    assert.strictEqual(set.size, expected.length)
  }
  assert.isUndefined(set.first())
})
