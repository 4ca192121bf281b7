/** A hash table that can be forked behaves like a `Map`, also if many keys have the same hash. */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { sample, scaled } from "../../../../tools/vitest/Scale.ts"
import { HashIndex } from "../../src/internal/store/HashIndex.ts"
import { KeyProbe } from "../../src/internal/store/KvKey.ts"
import { Page } from "../../src/internal/store/Page.ts"
import { recordsOf } from "../support/Records.ts"

const value = new Uint8Array(1)

/** A table whose records are all in one page. */
const tableOf = (hashOf?: (key: string) => number) => {
  const table = new HashIndex()
  const page = new Page(new Uint8Array(4 * 1024 * 1024))
  table.addPage(page)
  const key = new KeyProbe()
  const probeOf = (text: string): KeyProbe => {
    key.loadText(text)
    if (hashOf !== undefined) key.hash = hashOf(text)
    return key
  }
  return {
    table,
    set: (text: string, revision: number) =>
      table.set(probeOf(text), page, page.write(probeOf(text), value, revision)),
    delete: (text: string) => table.delete(probeOf(text)) !== undefined,
    get: (text: string, from = table) => from.find(probeOf(text), (page, start) => page.revisionOf(start))
  }
}

const contentsOf = (table: HashIndex) => recordsOf(table).map(({ key, revision }) => [key, revision] as const)

const sorted = (entries: Iterable<readonly [string, number]>) =>
  Array.from(entries).toSorted(([one], [other]) => (one < other ? -1 : 1))

const assertHolds = (
  { get }: Pick<ReturnType<typeof tableOf>, "get">,
  table: HashIndex,
  model: ReadonlyMap<string, number>
): void => {
  assert.strictEqual(table.size, model.size)
  assert.deepStrictEqual(sorted(contentsOf(table)), sorted(model))
  for (const [key, revision] of model) assert.strictEqual(get(key, table), revision)
}

// Also if all hashes are equal or have equal first bits, so that no leaf can be split.
const hashes = {
  "its own": undefined,
  "always the same": () => 7,
  "only two": (key: string) => (key.length % 2) * 2 ** 30,
  "alike but for their last bits": (key: string) => 2 ** 30 + Number(key.slice(4))
}

describe("a table of records", () => {
  for (const [name, hashOf] of sample(Object.entries(hashes))) {
    it(`has the contents of a map, and its forks those of their time, with hashes that are ${name}`, () => {
      const rng = makeRng(3)
      const keys = scaled(8000)
      const tested = tableOf(hashOf)
      const { table } = tested
      const model = new Map<string, number>()
      const forks: Array<readonly [HashIndex, ReadonlyMap<string, number>]> = []
      for (let i = 1; i <= 6 * keys; i++) {
        const key = `key ${rng.below(keys)}`
        // It grows, and then shrinks to almost nothing.
        if (rng.below(8) < (i < 3 * keys ? 1 : 7)) {
          assert.strictEqual(tested.delete(key), model.delete(key))
        } else {
          const isNew = !model.has(key)
          assert.strictEqual(tested.set(key, i) === undefined, isNew)
          model.set(key, i)
        }
        if ((2 * i) % (3 * keys) === 0) forks.push([table.fork(), new Map(model)])
      }
      assert.strictEqual(tested.get("no such key"), undefined)
      assert.isFalse(tested.delete("no such key"))
      assert.isAbove(Math.max(...forks.map(([{ size }]) => size)), keys / 2)
      for (const [fork, then] of [...forks, [table, model] as const]) assertHolds(tested, fork, then)
    })

    it(`has its records in an order that depends only on its keys, with hashes that are ${name}`, () => {
      const rng = makeRng(8)
      const one = tableOf(hashOf)
      for (let i = 0; i < scaled(20_000); i++) {
        if (rng.below(4) === 0) one.delete(`key ${rng.below(9000)}`)
        else one.set(`key ${rng.below(9000)}`, i)
      }
      const other = tableOf(hashOf)
      for (const [key, revision] of sorted(contentsOf(one.table))) other.set(key, revision)
      assert.deepStrictEqual(contentsOf(other.table), contentsOf(one.table))
    })
  }

  it("does not split a leaf endlessly if all its hashes are equal", () => {
    const { set, table } = tableOf(() => 7)
    for (let i = 0; i < 20_000; i++) set(`key ${i}`, i)
    assert.strictEqual(table.size, 20_000)
    assert.isAtMost(Array.from(table.buckets()).length, 12)
  })

  it("does not copy shared leaves when an absent key is deleted", () => {
    const tested = tableOf()
    for (let i = 0; i < 10_000; i++) tested.set(`key ${i}`, i)
    const fork = tested.table.fork()
    for (let i = 10_000; i < scaled(20_000); i++) assert.isFalse(tested.delete(`key ${i}`))
    assert.deepStrictEqual(
      Array.from(tested.table.buckets(), (leaf, at) => leaf === Array.from(fork.buckets())[at]).filter(
        (is) => !is
      ),
      []
    )
  })
})
