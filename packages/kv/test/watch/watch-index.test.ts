/** Tests `WatchIndex`, which finds the watches of a key by the hashes of the key's prefixes. */
import { assert, it } from "@effect/vitest"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import { type Watched, WatchIndex } from "../../src/internal/watch/WatchIndex.ts"

/** Two texts with the same length and the same hash, which a search through random texts has found. */
const first = "0o980xr/"
const second = "08lvty3/"

it.each([
  { kind: "key", toRange: (text: string) => text, changedKey: second },
  { kind: "prefix", toRange: (text: string) => ({ prefix: text }), changedKey: `${second}a` }
])("a change does not match the watch of another $kind with the same hash", ({ changedKey, toRange }) => {
  const index = new WatchIndex<Watched>()
  for (const text of [first, second]) index.add({ range: KeyRange.from(toRange(text)) })
  const matched: Array<string> = []
  index.beginRevision()
  index.forEach(changedKey, ({ range }) => matched.push(range.from))
  assert.strictEqual(index.checkedWatches, 2, "the two texts must have the same hash")
  assert.deepEqual(matched, [second])
})
