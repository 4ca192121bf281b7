/**
 * Tests `KeyOrder`, the store's sorted index of keys, and `KeyRange`. Keys sort by their UTF-8 bytes, as in
 * etcd, so the tests take the expected order from `Buffer.compare`.
 *
 * The index keeps its keys in _leaves_ of a fixed size, each with at most 1,024 keys and 16 KiB. A _fork_ is
 * a read-only copy that shares those leaves until they change.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { includesSlow, scaled } from "../../../../tools/vitest/Scale.ts"
import { KeyOrder } from "../../src/internal/store/KeyOrder.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import * as KvKey from "../../src/internal/store/KvKey.ts"

/**
 * Characters of every length in UTF-8, in the order of their bytes. JavaScript's own order of strings
 * differs: it compares UTF-16 code units, and so puts the characters above U+FFFF before U+E000.
 */
const characters = ["\0", "a", "b", "\u007f", "é", "\ud7ff", "\ue000", "\uffff", "\u{10000}", "\u{10ffff}"]

/** A text of up to `maxLength` characters, which may be empty. */
const randomText = (rng: Rng, maxLength: number): string =>
  Array.from({ length: rng.below(maxLength + 1) }, () => rng.oneOf(characters)).join("")

const compareBytes = (one: string, other: string) => Buffer.compare(Buffer.from(one), Buffer.from(other))

const isWithin = ({ from, to }: KeyRange.Bounds, key: string) =>
  compareBytes(from, key) <= 0 && (to === null || compareBytes(key, to) < 0)

/** An index, with the keys that it should have. */
interface Tracked {
  readonly order: KeyOrder
  readonly keys: ReadonlySet<string>
}

/** Draws a range, and checks that the index lists it in both directions, and counts it, correctly. */
const checkRandomRange = (rng: Rng, { keys, order }: Tracked) => {
  const bounds = { from: randomText(rng, 2), to: rng.below(4) === 0 ? null : randomText(rng, 2) }
  const expected = Array.from(keys)
    .filter((key) => isWithin(bounds, key))
    .toSorted(compareBytes)
  assert.deepStrictEqual(Array.from(order.within(bounds)), expected)
  assert.deepStrictEqual(Array.from(order.withinReversed(bounds)), expected.toReversed())
  assert.strictEqual(order.count(bounds), expected.length)
  assert.strictEqual(order.size, keys.size)
}

describe("KeyOrder", () => {
  it("lists and counts ranges in the order of bytes, and later changes do not affect its forks", () => {
    const rng = makeRng(17)
    const order = new KeyOrder()
    const keys = new Set<string>()
    const forks: Array<Tracked> = []
    checkRandomRange(rng, { order, keys })

    for (let round = 0; round < scaled(4000, 2000); round++) {
      // One key in ten is long, so that leaves fill up and are split.
      const key = randomText(rng, 4).repeat(rng.below(10) === 0 ? 60 : 1)
      const isValid = KvKey.validate(key) === undefined
      if (!isValid) continue
      if (keys.has(key)) {
        order.delete(key)
        keys.delete(key)
      } else {
        order.add(key)
        keys.add(key)
      }
      // Now and then, check the index, take a fork, or check an earlier fork.
      if (rng.below(20) === 0) checkRandomRange(rng, { order, keys })
      if (rng.below(400) === 0) forks.push({ order: order.fork(), keys: new Set(keys) })
      if (rng.below(40) === 0 && forks.length > 0) checkRandomRange(rng, forks[rng.below(forks.length)]!)
    }
    assert.isAbove(forks.length, 3, "the run has taken enough forks to show anything")
  })
})

describe("to save memory, KeyOrder", () => {
  /** All leaves have the same size, so their number measures the memory. The field is private. */
  const leafCountOf = (order: KeyOrder): number => order["leaves"].length
  /** The most leaves that an index with at most 100 keys may keep. */
  const fewLeaves = 5
  const maxKeysPerLeaf = 1024
  const manyKeys = 50_000
  /** All these keys have seven digits, so they sort as their numbers do. */
  const ascendingKey = (number: number) => `${1e6 + number}`

  if (includesSlow)
    it.each([8, 300, 4096])(
      "stays small while keys of %i bytes come and go, if only a few exist at a time",
      (keyBytes) => {
        const order = new KeyOrder()
        // The steps cycle through 1,000 different keys, and each key is deleted three steps after it was
        // added.
        const keyOfStep = (step: number) => `${(step * 7) % 1000}`.padStart(keyBytes, "0")
        for (let step = 0; step < scaled(20_000, 3000); step++) {
          order.add(keyOfStep(step))
          if (step >= 3) order.delete(keyOfStep(step - 3))
        }
        assert.isAtMost(leafCountOf(order), fewLeaves)
      }
    )

  it("shrinks to a few leaves when most of its keys are deleted", () => {
    const order = new KeyOrder()
    for (let number = 0; number < manyKeys; number++) order.add(ascendingKey(number))
    // Every 500th key stays, so no leaf becomes empty, and the index can shrink only by merging leaves.
    for (let number = 0; number < manyKeys; number++) if (number % 500 > 0) order.delete(ascendingKey(number))
    assert.isAtMost(leafCountOf(order), fewLeaves)
  })

  it("fills each leaf completely if keys are added in ascending order", () => {
    const order = new KeyOrder()
    for (let number = 0; number < manyKeys; number++) order.add(ascendingKey(number))
    assert.strictEqual(leafCountOf(order), Math.ceil(manyKeys / maxKeysPerLeaf))
  })
})

describe("a range", () => {
  const keysWithin = (range: KeyRange.KeyRange, keys: ReadonlyArray<string>) =>
    keys.filter((key) => KeyRange.contains(KeyRange.from(range), key))
  /** The last of these keys is the highest character of Unicode. */
  const keys = ["a", "b", "c", "\u{10ffff}"]

  it("that is given by a prefix has exactly the keys that begin with it", () => {
    const rng = makeRng(3)
    let matches = 0
    for (let round = 0; round < 20_000; round++) {
      const prefix = randomText(rng, 2)
      const key = randomText(rng, 4)
      assert.strictEqual(KeyRange.contains(KeyRange.from({ prefix }), key), key.startsWith(prefix))
      if (key.startsWith(prefix)) matches++
    }
    assert.isAbove(matches, 1000, "enough keys had the prefix to show anything")
  })

  it("that is given by one key has only that key", () => {
    assert.deepStrictEqual(keysWithin("a", ["", "Z", "a", "a\0", "aa", "b"]), ["a"])
  })

  it("without bounds has all keys", () => {
    assert.deepStrictEqual(keysWithin({}, keys), keys)
  })

  it("includes its bound `from`, and excludes its bound `to`", () => {
    assert.deepStrictEqual(keysWithin({ from: "b" }, keys), ["b", "c", "\u{10ffff}"])
    assert.deepStrictEqual(keysWithin({ to: "b" }, keys), ["a"])
    assert.deepStrictEqual(keysWithin({ from: "b", to: "c" }, keys), ["b"])
  })
})
