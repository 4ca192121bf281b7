/**
 * Tests `WatchIndex`, which finds the watches of a key, and the `PrefixTree` in which it keeps most of them.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import { type Watched, WatchIndex } from "../../src/internal/watch/WatchIndex.ts"

/** Short texts of two letters often are prefixes of each other, so the tree's nodes often split and merge. */
const randomText = Effect.gen(function* () {
  const length = yield* Random.nextIntBetween(1, 6)
  const letters = yield* Effect.replicateEffect(Random.nextBoolean, length)
  return letters.map((isFirst) => (isFirst ? "a" : "b")).join("")
})

const contains = ({ range }: Watched, key: string) =>
  range.from <= key && (range.to === null || key < range.to)

it.effect("a revision finds exactly the watches of its keys, while watches come and go", () =>
  Effect.gen(function* () {
    const index = new WatchIndex<Watched>()
    let watches: ReadonlyArray<Watched> = []
    for (let revision = 0; revision < 1000; revision++) {
      // Add a watch, and remove a random one if there are more than eight.
      const text = yield* randomText
      const added = { range: KeyRange.from((yield* Random.nextBoolean) ? text : { prefix: text.slice(1) }) }
      index.add(added)
      const shuffled = yield* Random.shuffle([...watches, added])
      for (const removed of shuffled.slice(8)) index.delete(removed)
      watches = shuffled.slice(0, 8)

      index.beginRevision()
      const found = new Set<Watched>()
      for (const key of yield* Effect.replicateEffect(randomText, 4)) {
        index.forEach(key, (watch) => {
          assert.isTrue(watches.includes(watch) && contains(watch, key), `a wrong watch for ${key}`)
          found.add(watch)
        })
        for (const watch of watches) assert.isTrue(found.has(watch) || !contains(watch, key), `missed ${key}`)
      }
    }
  }).pipe(Random.withSeed("watches"))
)

it("the watches of nested prefixes are checked only once for all keys of a revision", () => {
  const index = new WatchIndex<Watched>()
  const depth = 490
  for (let length = 1; length <= depth; length++)
    index.add({ range: KeyRange.from({ prefix: "a".repeat(length) }) })
  let matches = 0
  index.beginRevision()
  for (let suffix = 0; suffix < 100; suffix++) index.forEach(`${"a".repeat(depth)}${suffix}`, () => matches++)
  assert.deepStrictEqual([matches, index.checkedWatches], [depth, depth])
})
