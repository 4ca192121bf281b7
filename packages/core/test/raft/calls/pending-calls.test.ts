import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { PendingCalls } from "../../../src/internal/raft/calls/PendingCalls.ts"
import { scaled } from "../../../../../tools/vitest/Scale.ts"

describe("PendingCalls", () => {
  it("assigns consecutive numbers, and returns each call once", () => {
    const calls = new PendingCalls<string>(40)
    assert.deepStrictEqual([calls.add("a"), calls.add("b"), calls.add("c")], [40, 41, 42])
    assert.strictEqual(calls.take(41), "b")
    assert.strictEqual(calls.take(41), undefined)
    assert.strictEqual(calls.get(41), undefined)
    assert.deepStrictEqual([calls.size, calls.oldest(), calls.get(42)], [2, "a", "c"])
  })

  it("returns undefined for numbers that were never assigned, or whose call was taken", () => {
    const calls = new PendingCalls<number>()
    for (let number = 0; number < 5000; number++) calls.add(number)
    for (let number = 0; number < 4000; number++) calls.take(number)
    assert.deepStrictEqual(
      [calls.get(-1), calls.get(3), calls.get(5000), calls.get(0.5)],
      Array(4).fill(undefined)
    )
    assert.deepStrictEqual([calls.take(-1), calls.take(3), calls.take(5000)], Array(3).fill(undefined))
    assert.deepStrictEqual([calls.size, calls.oldest(), calls.get(4999)], [1000, 4000, 4999])
  })

  it("accepts numbers with gaps, and any number when it is empty", () => {
    const calls = new PendingCalls<string>()
    calls.put(7, "seven")
    calls.put(10, "ten")
    assert.deepStrictEqual([calls.oldest(), calls.get(8), calls.get(10)], ["seven", undefined, "ten"])
    assert.deepStrictEqual(
      [calls.take(7), calls.oldest(), calls.take(10), calls.oldest()],
      ["seven", "ten", "ten", undefined]
    )
    // Another leader's entries replaced some, so the next proposal has a lower index.
    calls.put(3, "three")
    assert.deepStrictEqual([calls.size, calls.take(3), calls.get(7)], [1, "three", undefined])
  })

  it("reuses the number of a taken call while earlier calls stay", () => {
    const calls = new PendingCalls<string>()
    for (const number of [5, 6, 7, 8]) calls.put(number, `old ${number}`)
    assert.deepStrictEqual(
      calls.takeWhere((_, number) => number > 5),
      ["old 6", "old 7", "old 8"]
    )
    calls.put(7, "new 7")
    assert.deepStrictEqual(
      calls.takeWhile(() => true),
      ["old 5", "new 7"]
    )
  })

  it("takes calls from the lowest number on while a condition holds", () => {
    const calls = new PendingCalls<number>()
    for (const millis of [10, 20, 30, 5]) calls.add(millis)
    calls.take(1)
    assert.deepStrictEqual(
      calls.takeWhile((millis) => millis <= 20),
      [10]
    )
    assert.deepStrictEqual([calls.size, calls.oldest()], [2, 30])
  })

  it("behaves like a map in random operations", () => {
    const rng = makeRng(7)
    const calls = new PendingCalls<{ readonly made: number }>()
    const model = new Map<number, { readonly made: number }>()
    let last = -1
    for (let step = 0; step < scaled(30_000); step++) {
      // Mostly in order, sometimes not.
      if (rng.below(100) < 52) {
        const item = { made: step }
        last = calls.add(item)
        model.set(last, item)
      } else {
        const keys = Array.from(model.keys())
        const number = rng.below(10) === 0 ? (keys[rng.below(keys.length + 1)] ?? last + 1) : (keys[0] ?? 0)
        assert.strictEqual(calls.take(number), model.get(number))
        model.delete(number)
        if (rng.below(400) === 0) {
          const some = rng.below(2) === 0
          const taken = calls.takeWhere(({ made }) => some || made % 3 === 0)
          const expected = Array.from(model).filter(([, { made }]) => some || made % 3 === 0)
          assert.deepStrictEqual(
            taken,
            expected.map(([, item]) => item)
          )
          for (const [key] of expected) model.delete(key)
        }
      }
      assert.strictEqual(calls.size, model.size)
      assert.strictEqual(calls.oldest(), model.values().next().value)
    }
  })
})
