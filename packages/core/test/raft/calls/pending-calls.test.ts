/**
 * Tests `PendingCalls`, a map from ascending ids to the calls that are waiting for an answer. It is built on
 * an array, whose empty front is cut off from time to time. Here the calls are plain values.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { PendingCalls } from "../../../src/internal/raft/calls/PendingCalls.ts"
import { scaled } from "../../../../../tools/vitest/Scale.ts"

describe("PendingCalls", () => {
  it("assigns consecutive ids from the given first one, and lets each call be taken only once", () => {
    const calls = new PendingCalls<string>(40)
    assert.deepStrictEqual([calls.add("a"), calls.add("b"), calls.add("c")], [40, 41, 42])
    assert.strictEqual(calls.take(41), "b")
    assert.strictEqual(calls.take(41), undefined)
    assert.strictEqual(calls.get(41), undefined)
    assert.strictEqual(calls.size, 2)
    assert.strictEqual(calls.oldest(), "a")
    assert.strictEqual(calls.get(42), "c")
  })

  it("returns undefined for ids that were never assigned, or whose call was taken", () => {
    // Each call is its own id. Taking 4,000 of 5,000 calls is enough for the array's front to be cut off.
    const calls = new PendingCalls<number>()
    for (let id = 0; id < 5000; id++) calls.add(id)
    for (let id = 0; id < 4000; id++) calls.take(id)
    for (const id of [-1, 3, 5000, 0.5]) assert.isUndefined(calls.get(id), `get(${id})`)
    for (const id of [-1, 3, 5000]) assert.isUndefined(calls.take(id), `take(${id})`)
    assert.strictEqual(calls.size, 1000)
    assert.strictEqual(calls.oldest(), 4000)
    assert.strictEqual(calls.get(4999), 4999)
  })

  it("accepts ids with gaps, and a lower id once it is empty", () => {
    const calls = new PendingCalls<string>()
    calls.put(7, "seven")
    calls.put(10, "ten")
    assert.strictEqual(calls.oldest(), "seven")
    assert.isUndefined(calls.get(8))
    assert.strictEqual(calls.get(10), "ten")

    assert.strictEqual(calls.take(7), "seven")
    assert.strictEqual(calls.oldest(), "ten")
    assert.strictEqual(calls.take(10), "ten")
    assert.isUndefined(calls.oldest())

    // The ids of proposals are log indexes, which go back when another leader has truncated the log.
    calls.put(3, "three")
    assert.strictEqual(calls.size, 1)
    assert.strictEqual(calls.take(3), "three")
    assert.isUndefined(calls.get(7))
  })

  it("accepts the id of a taken call again, while an earlier call is still pending", () => {
    const calls = new PendingCalls<string>()
    for (const id of [5, 6, 7, 8]) calls.put(id, `old ${id}`)
    const afterFive = calls.takeWhere((_, id) => id > 5)
    assert.deepStrictEqual(afterFive, ["old 6", "old 7", "old 8"])
    calls.put(7, "new 7")
    const remaining = calls.takeWhile(() => true)
    assert.deepStrictEqual(remaining, ["old 5", "new 7"])
  })

  it("takeWhile takes calls in the order of their ids, and stops at the first that fails the condition", () => {
    const calls = new PendingCalls<number>()
    for (const millis of [10, 20, 30, 5]) calls.add(millis)
    // Id 1 is the call 20, so 10, 30 and 5 remain. The 5 meets the condition, but comes after the 30.
    calls.take(1)
    const taken = calls.takeWhile((millis) => millis <= 20)
    assert.deepStrictEqual(taken, [10])
    assert.strictEqual(calls.size, 2)
    assert.strictEqual(calls.oldest(), 30)
  })

  it("behaves like a Map in a long series of random operations", () => {
    interface Call {
      readonly addedInStep: number
    }
    const rng = makeRng(7)
    const calls = new PendingCalls<Call>()
    // A Map iterates in the order of insertion, so its first element is the oldest call.
    const model = new Map<number, Call>()
    let lastId = -1

    const oneIn = (count: number) => rng.below(count) === 0

    /** Usually the oldest call's id. Otherwise that of any pending call, or one that is not assigned yet. */
    const drawId = (): number => {
      const ids = Array.from(model.keys())
      if (!oneIn(10)) return ids[0] ?? 0
      return ids[rng.below(ids.length + 1)] ?? lastId + 1
    }

    const takeOne = () => {
      const id = drawId()
      assert.strictEqual(calls.take(id), model.get(id))
      model.delete(id)
    }

    /** Takes either all calls, or about a third of them. */
    const takeMany = () => {
      const takesAll = oneIn(2)
      const isTaken = ({ addedInStep }: Call) => takesAll || addedInStep % 3 === 0
      assert.deepStrictEqual(calls.takeWhere(isTaken), Array.from(model.values()).filter(isTaken))
      for (const [id, call] of model) if (isTaken(call)) model.delete(id)
    }

    for (let step = 0; step < scaled(30_000); step++) {
      // Adding is slightly more likely than taking, so that a backlog builds up.
      if (rng.below(100) < 52) {
        const call = { addedInStep: step }
        lastId = calls.add(call)
        model.set(lastId, call)
      } else {
        takeOne()
        if (oneIn(400)) takeMany()
      }
      assert.strictEqual(calls.size, model.size)
      assert.strictEqual(calls.oldest(), model.values().next().value)
    }
  })
})
