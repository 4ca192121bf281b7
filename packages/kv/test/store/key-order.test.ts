/** Keys in the order of their UTF-8 bytes, and ranges of them, compared with sorted arrays of bytes. */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { includesSlow, scaled } from "../../../../tools/vitest/Scale.ts"
import { KeyOrder } from "../../src/internal/store/KeyOrder.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import * as KvKey from "../../src/internal/store/KvKey.ts"

// In the order of UTF-16 code units, the characters above U+FFFF come before U+E000.
const characters = ["\0", "a", "b", "\u007f", "é", "\ud7ff", "\ue000", "\uffff", "\u{10000}", "\u{10ffff}"]

const textFrom = (rng: Rng, maxLength: number): string =>
  Array.from({ length: rng.below(maxLength + 1) }, () => characters[rng.below(characters.length)]!).join("")

const compareBytes = (one: string, other: string) => Buffer.compare(Buffer.from(one), Buffer.from(other))

const isWithin = ({ from, to }: KeyRange.Bounds, key: string) =>
  compareBytes(from, key) <= 0 && (to === null || compareBytes(key, to) < 0)

describe("the order of keys", () => {
  it("has the keys of every range in the order of their bytes, and so have its forks", () => {
    const rng = makeRng(17)
    const order = new KeyOrder()
    const keys = new Set<string>()
    const forks: Array<readonly [KeyOrder, ReadonlySet<string>]> = []
    const check = (order: KeyOrder, keys: ReadonlySet<string>) => {
      const bounds = { from: textFrom(rng, 2), to: rng.below(4) === 0 ? null : textFrom(rng, 2) }
      const expected = Array.from(keys)
        .filter((key) => isWithin(bounds, key))
        .toSorted(compareBytes)
      assert.deepStrictEqual(Array.from(order.within(bounds)), expected)
      assert.deepStrictEqual(Array.from(order.withinReversed(bounds)), expected.toReversed())
      assert.strictEqual(order.count(bounds), expected.length)
      assert.strictEqual(order.size, keys.size)
    }
    check(order, keys)
    for (let round = 0; round < scaled(4000, 2000); round++) {
      const key = textFrom(rng, 4).repeat(rng.below(10) === 0 ? 60 : 1)
      if (KvKey.validate(key) !== undefined) continue
      if (keys.has(key)) {
        order.delete(key)
        keys.delete(key)
      } else {
        order.add(key)
        keys.add(key)
      }
      if (rng.below(20) === 0) check(order, keys)
      if (rng.below(400) === 0) forks.push([order.fork(), new Set(keys)])
      if (rng.below(40) === 0 && forks.length > 0) check(...forks[rng.below(forks.length)]!)
    }
    assert.isAbove(forks.length, 3)
  })
})

describe("the memory of the order", () => {
  const leavesAfter = (changes: (order: KeyOrder) => void): number => {
    const order = new KeyOrder()
    changes(order)
    return order["leaves"].length
  }

  if (includesSlow)
    it.each([8, 300, 4096])(
      "does not grow if few keys of %i bytes are created and deleted often",
      (length) => {
        const leaves = leavesAfter((order) => {
          const keyOf = (number: number) => `${number}`.padStart(length, "0")
          for (let number = 0; number < scaled(20_000, 3000); number++) {
            order.add(keyOf((number * 7) % 1000))
            if (number < 3) continue
            const old = keyOf(((number - 3) * 7) % 1000)
            order.delete(old)
          }
        })
        assert.isAtMost(leaves, 5)
      }
    )

  it("is returned when most keys are deleted", () => {
    const leaves = leavesAfter((order) => {
      for (let number = 0; number < 50_000; number++) order.add(`${1e6 + number}`)
      for (let number = 0; number < 50_000; number++) if (number % 500 > 0) order.delete(`${1e6 + number}`)
    })
    assert.isAtMost(leaves, 5)
  })

  it("is used fully by keys that are created in order", () => {
    const leaves = leavesAfter((order) => {
      for (let number = 0; number < 50_000; number++) order.add(`${1e6 + number}`)
    })
    assert.strictEqual(leaves, Math.ceil(50_000 / 1024))
  })
})

describe("a range", () => {
  it("of a prefix has exactly the keys that begin with it", () => {
    const rng = makeRng(3)
    let found = 0
    for (let round = 0; round < 20_000; round++) {
      const [prefix, key] = [textFrom(rng, 2), textFrom(rng, 4)]
      assert.strictEqual(KeyRange.contains(KeyRange.from({ prefix }), key), key.startsWith(prefix))
      if (key.startsWith(prefix)) found++
    }
    assert.isAbove(found, 1000)
  })

  it("of one key has only this key", () => {
    const range = KeyRange.from("a")
    assert.deepStrictEqual(
      ["", "Z", "a", "a\0", "aa", "b"].filter((key) => KeyRange.contains(range, key)),
      ["a"]
    )
  })

  it("without bounds has all keys, and its end is not part of it", () => {
    const keys = ["a", "b", "c", "\u{10ffff}"]
    const within = (range: KeyRange.KeyRange) =>
      keys.filter((key) => KeyRange.contains(KeyRange.from(range), key))
    assert.deepStrictEqual(within({}), keys)
    assert.deepStrictEqual(within({ from: "b" }), ["b", "c", "\u{10ffff}"])
    assert.deepStrictEqual(within({ to: "b" }), ["a"])
    assert.deepStrictEqual(within({ from: "b", to: "c" }), ["b"])
  })
})
