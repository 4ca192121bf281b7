/**
 * Tests `HashIndex`, the hash table that finds the _record_ of a key (its entry in the form of bytes). The
 * table keeps its keys in _buckets_, which it splits when they are full. A _fork_ is a read-only copy that
 * shares those buckets until they change.
 *
 * Anybody who can choose keys can make their hashes collide, so the tests also use bad hash functions.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { sample, scaled } from "../../../../tools/vitest/Scale.ts"
import { HashIndex } from "../../src/internal/store/HashIndex.ts"
import { KeyProbe } from "../../src/internal/store/KvKey.ts"
import { Page } from "../../src/internal/store/Page.ts"
import { recordsOf } from "../support/Records.ts"

/** All records have this value. The tests tell them apart by their revisions. */
const value = new Uint8Array(1)

/**
 * An empty index, with methods that take keys as text. Its records go to one page, which is a buffer that is
 * large enough for any test. `hashOf` replaces the real hash function.
 */
const makeTable = (hashOf?: (key: string) => number) => {
  const index = new HashIndex()
  const page = new Page(new Uint8Array(4 * 1024 * 1024))
  index.addPage(page)
  const probe = new KeyProbe()
  /** The index takes a key as a probe, which holds its bytes and its hash. */
  const probeOf = (key: string): KeyProbe => {
    probe.loadText(key)
    if (hashOf !== undefined) probe.hash = hashOf(key)
    return probe
  }
  return {
    index,
    /** Returns the location of the key's previous record, or `undefined` if the key is new. */
    set: (key: string, revision: number) => {
      const start = page.write(probeOf(key), value, revision)
      return index.set(probeOf(key), page, start)
    },
    /** Returns whether the key existed. */
    delete: (key: string) => index.delete(probeOf(key)) !== undefined,
    /** Looks a key up in the index, or in one of its forks. */
    revisionOf: (key: string, from = index) =>
      from.find(probeOf(key), (page, start) => page.revisionOf(start))
  }
}

/** The keys with their revisions, in the order in which the index lists them. */
const contentsOf = (index: HashIndex) => recordsOf(index).map(({ key, revision }) => [key, revision] as const)

const sortedByKey = (entries: Iterable<readonly [string, number]>) =>
  Array.from(entries).toSorted(([one], [other]) => (one < other ? -1 : 1))

/** The highest of a hash's 31 bits. */
const firstBit = 2 ** 30

/**
 * Hash functions for keys of the form `key 123`. A bucket is split by the leading bits of its hashes, so with
 * the bad functions, a split soon fails to separate any keys.
 */
const hashFunctions = {
  "with the real hash function": undefined,
  "if all hashes are equal": () => 7,
  "if there are only two hashes": (key: string) => (key.length % 2) * firstBit,
  "if the hashes differ only in their last bits": (key: string) => firstBit + Number(key.slice("key ".length))
}

describe("HashIndex", () => {
  for (const [condition, hashOf] of sample(Object.entries(hashFunctions))) {
    it(`behaves like a Map, and later writes do not change its forks, ${condition}`, () => {
      const rng = makeRng(3)
      const keyCount = scaled(8000)
      const steps = 6 * keyCount
      const table = makeTable(hashOf)
      /** The revision of each key. */
      const model = new Map<string, number>()
      const forks: Array<{ readonly index: HashIndex; readonly expected: ReadonlyMap<string, number> }> = []

      for (let step = 1; step <= steps; step++) {
        const key = `key ${rng.below(keyCount)}`
        // The index grows in the first half of the steps, and shrinks in the second.
        const deletionsInEight = step < steps / 2 ? 1 : 7
        if (rng.below(8) < deletionsInEight) {
          assert.strictEqual(table.delete(key), model.delete(key))
        } else {
          const isNew = table.set(key, step) === undefined
          assert.strictEqual(isNew, !model.has(key))
          model.set(key, step)
        }
        const endsQuarter = step % (steps / 4) === 0
        if (endsQuarter) forks.push({ index: table.index.fork(), expected: new Map(model) })
      }

      assert.isUndefined(table.revisionOf("no such key"))
      assert.isFalse(table.delete("no such key"))
      const largestFork = Math.max(...forks.map(({ index }) => index.size))
      assert.isAbove(largestFork, keyCount / 2, "a fork was taken while the index was large")
      for (const { expected, index } of [...forks, { index: table.index, expected: model }]) {
        assert.strictEqual(index.size, expected.size)
        assert.deepStrictEqual(sortedByKey(contentsOf(index)), sortedByKey(expected))
        for (const [key, revision] of expected) assert.strictEqual(table.revisionOf(key, index), revision)
      }
    })

    it(`lists the same keys in the same order, whatever the order of the writes, ${condition}`, () => {
      const rng = makeRng(8)
      const randomKey = () => `key ${rng.below(9000)}`
      const writtenAtRandom = makeTable(hashOf)
      for (let step = 0; step < scaled(20_000); step++) {
        if (rng.below(4) === 0) writtenAtRandom.delete(randomKey())
        else writtenAtRandom.set(randomKey(), step)
      }
      const contents = contentsOf(writtenAtRandom.index)

      const writtenInOrder = makeTable(hashOf)
      for (const [key, revision] of sortedByKey(contents)) writtenInOrder.set(key, revision)
      assert.deepStrictEqual(contentsOf(writtenInOrder.index), contents)
    })
  }

  it("does not split a bucket endlessly if all its hashes are equal", () => {
    const { index, set } = makeTable(() => 7)
    for (let at = 0; at < 20_000; at++) set(`key ${at}`, at)
    assert.strictEqual(index.size, 20_000)
    // The directory of buckets must keep 32 keys for each of its slots, so it can double at most 9 times.
    // Each doubling allows one futile split, which adds an empty bucket. The bound has a small margin.
    assert.isAtMost(Array.from(index.buckets()).length, 12)
  })

  it("copies no bucket that it shares with a fork when a missing key is deleted", () => {
    const table = makeTable()
    for (let at = 0; at < 10_000; at++) table.set(`key ${at}`, at)
    const fork = table.index.fork()

    const missingKeys = scaled(10_000)
    for (let at = 0; at < missingKeys; at++) assert.isFalse(table.delete(`key ${10_000 + at}`))

    const forkedBuckets = Array.from(fork.buckets())
    const copiedBuckets = Array.from(table.index.buckets()).filter(
      (bucket, at) => bucket !== forkedBuckets[at]
    )
    assert.strictEqual(copiedBuckets.length, 0)
  })
})
