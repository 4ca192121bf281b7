/**
 * Records in pages: a value that was returned never changes, and live records never keep much more memory
 * than it has bytes.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import type { HashIndex } from "../../src/internal/store/HashIndex.ts"
import { KeyProbe } from "../../src/internal/store/KvKey.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import type { Records } from "../../src/internal/store/Records.ts"
import { created, heldBytes, recordsOf } from "../support/Records.ts"

const valueBytes = 1024
const pageBytes = 64 * 1024
/** Header, key and value of a record with a short key. */
const recordBytes = (bytes = valueBytes) => 38 + 10 + bytes

const valueOf = (bytes: number, revision: number) => new Uint8Array(bytes).fill(revision % 251)

/** Writes a value whose bytes are overwritten afterwards, like those of a command. */
const put = (records: KvStore, key: string, revision: number, bytes = valueBytes): void => {
  const value = valueOf(bytes, revision)
  records.put(key, value, revision)
  value.fill(0xee)
}

/** The buffer where the record of a key is; without returning its value. */
const bufferOf = (table: HashIndex, key: string): ArrayBufferLike =>
  table.find(new KeyProbe().loadText(key), ({ bytes }) => bytes.buffer)!

const assertValue = (value: Uint8Array | undefined, expected: Uint8Array, what: string): void =>
  assert.isTrue(value !== undefined && Buffer.compare(value, expected) === 0, what)

describe("RecordHeap", () => {
  it("keeps values of any size", () => {
    const records = new KvStore()
    const count = scaled(6000)
    const sizes = [0, 1, 255, 4096, 8192, 70_000]
    const bytesOf = (i: number) => sizes[i % sizes.length]!
    for (let i = 0; i < count; i++) put(records, `k${i}`, i, bytesOf(i))
    assert.strictEqual(records.current.size, count)
    for (let i = 0; i < count; i++) {
      const { revision, value } = records.current.get(`k${i}`)!
      assert.strictEqual(revision, i)
      assertValue(value, valueOf(bytesOf(i), i), `k${i}`)
    }
  })

  it("finds a key only if all its bytes are equal, and accepts no invalid key", () => {
    const records = new KvStore()
    const keys = ["a", "ключ", "\uFFFD", "a".repeat(4096), "a".repeat(100)]
    for (const [at, key] of keys.entries()) put(records, key, at + 1)
    assert.deepStrictEqual(
      keys.map((key) => records.current.revisionOf(key)),
      [1, 2, 3, 4, 5]
    )
    for (const key of ["", "\uD800", "a".repeat(4097), "aa", "кл"]) {
      assert.isUndefined(records.current.get(key), key)
      assert.isFalse(records.delete(key, 6), key)
    }
    assert.throws(() => put(records, "\uD800", 6), "invalid key")
    assert.strictEqual(records.current.size, 5)
  })

  it("does not move records while most of their page is in use", () => {
    const records = new KvStore()
    put(records, "k0", 0)
    const first = bufferOf(records.current.index, "k0")
    for (let i = 1; i < 6000; i++) put(records, `k${i}`, i)
    assert.strictEqual(bufferOf(records.current.index, "k0"), first)
    assert.isAtMost(heldBytes(records.current.index), 6000 * recordBytes() * 1.02 + 10 * pageBytes)
  })

  it("moves a record out of a page whose other records were overwritten", () => {
    const records = new KvStore()
    put(records, "old", 7)
    const before = bufferOf(records.current.index, "old")
    for (let i = 0; i < 430; i++) put(records, "hot", i)
    assert.strictEqual(bufferOf(records.current.index, "old"), before)
    for (let i = 0; i < 200; i++) put(records, "hot", i)
    assert.notStrictEqual(bufferOf(records.current.index, "old"), before)
    assert.deepStrictEqual(records.current.get("old"), created("old", valueOf(valueBytes, 7), 7))
  })

  it("reuses pages that are not referenced, and only those", () => {
    const records = new KvStore()
    const buffers = (puts: number, isPinned: boolean) => {
      const found = new Set<ArrayBufferLike>()
      for (let i = 0; i < puts; i++) {
        put(records, "hot", i)
        if (isPinned) records.current.get("hot")
        found.add(bufferOf(records.current.index, "hot"))
      }
      return found.size
    }
    assert.strictEqual(buffers(60 * 40, false), 8)
    assert.isAtLeast(buffers(60 * 40, true), 37)
  })

  it("reuses pages whose values were all overwritten, except those of a fork", () => {
    const buffersOf = (forks: "None" | "Kept" | "Ended" | "EndedLater") => {
      const records = new KvStore()
      const found = new Set<ArrayBufferLike>()
      let underWay: Records | undefined
      for (let i = 0; i < scaled(20_000, 5000); i++) {
        put(records, `k${i % 1000}`, i)
        found.add(bufferOf(records.current.index, `k${i % 1000}`))
        // As many writes while there is a fork as without one.
        if (i % 500 === 250 && underWay !== undefined) records.endFork(underWay)
        if (forks === "None" || i % 500 > 0) continue
        const fork = records.fork()
        if (forks === "Ended") records.endFork(fork)
        if (forks === "EndedLater") underWay = fork
      }
      return found.size
    }
    // 1,000 values fill 17 pages, and twice as many may be in use.
    assert.isAtMost(buffersOf("None"), 42)
    assert.isAtMost(buffersOf("Ended"), 42)
    assert.isAtMost(buffersOf("EndedLater"), 50)
    assert.isAtLeast(buffersOf("Kept"), scaled(300, 75))
  })

  it("needs at most about twice the memory of its records, whatever is overwritten and deleted", () => {
    const records = new KvStore()
    const rng = makeRng(5)
    const live = new Map<string, number>()
    const check = () => {
      const liveBytes = Array.from(live.values()).reduce((total, bytes) => total + recordBytes(bytes), 0)
      assert.isAtMost(heldBytes(records.current.index), 2 * liveBytes + 16 * pageBytes)
    }
    for (let revision = 1; revision <= 40_000; revision++) {
      const key = `key ${rng.below(3000)}`
      const bytes = [40, 300, 4000, 9000][rng.below(4)]!
      put(records, key, revision, bytes)
      live.set(key, bytes)
      if (revision % 8000 === 0) check()
    }
    for (let i = 0; i < 3000; i++) {
      if (i % 17 === 0) continue
      records.delete(`key ${i}`, 40_001)
      live.delete(`key ${i}`)
    }
    assert.strictEqual(records.current.size, live.size)
    check()
  })

  it("loses no record if moved records have to move again", () => {
    for (const [keys, bytes] of [
      [1000, 4096],
      [100, 4096],
      [300, 1000],
      [10, 6000]
    ] as const) {
      const rng = makeRng(keys)
      const records = new KvStore()
      const model = new Map<string, number>()
      for (let revision = 1; revision <= scaled(20_000); revision++) {
        const key = `k${rng.below(keys)}`
        put(records, key, revision, bytes)
        model.set(key, revision)
      }
      const found = recordsOf(records.current.index).map(({ key, revision }) => [key, revision] as const)
      assert.deepStrictEqual(new Map(found), model)
    }
  })

  it("does not change values that were returned, forked or stored", () => {
    const rng = makeRng(11)
    const records = new KvStore()
    const model = new Map<string, number>()
    const shown: Array<NonNullable<ReturnType<Records["get"]>>> = []
    const forks: Array<readonly [Records, ReadonlyMap<string, number>]> = []
    const bytesOf = (revision: number) => 200 + (revision % 7) * 700
    const expectForked = (fork: Records, then: ReadonlyMap<string, number>) => {
      const found = recordsOf(fork.index)
      assert.deepStrictEqual([fork.size, found.length], [then.size, then.size])
      for (const { key, revision, value } of found) {
        assert.strictEqual(revision, then.get(key))
        assertValue(value, valueOf(bytesOf(revision), revision), key)
      }
    }
    for (let revision = 1; revision < scaled(40_000, 6000); revision++) {
      // Some keys are written often, some sometimes, and some once.
      const key = [`hot ${rng.below(20)}`, `warm ${rng.below(2000)}`, `cold ${revision}`][
        Math.floor(rng.below(30) / 14)
      ]!
      put(records, key, revision, bytesOf(revision))
      model.set(key, revision)
      if (rng.below(500) === 0) {
        const [some] = Array.from(model.keys()).slice(rng.below(model.size))
        shown.push(records.current.get(some!)!)
      }
      if (rng.below(900) === 0) {
        const [some] = Array.from(model.keys()).slice(rng.below(model.size))
        assert.isTrue(records.delete(some!, revision))
        model.delete(some!)
      }
      // Most forks end soon, while older ones are still read.
      if (rng.below(500) === 0) records.endFork(records.fork())
      if (rng.below(1000) === 0) forks.push([records.fork(), new Map(model)])
      if (forks.length > 3) {
        const [[ended, then]] = forks.splice(rng.below(forks.length), 1) as [(typeof forks)[number]]
        expectForked(ended, then)
        records.endFork(ended)
      }
    }
    for (const { revision, value } of shown)
      assert.deepStrictEqual(value, valueOf(bytesOf(revision), revision))
    assert.isAbove(forks.length, 1)
    for (const [fork, then] of [...forks, [records.fork(), model] as const]) expectForked(fork, then)
  })
})

describe("a restored state", () => {
  const restored = (from: KvStore) => {
    const chunks = Array.from(KvSnapshot.encode(from.fork(), KvSnapshot.makePreamble(from)))
    const reading = new KvSnapshot.Decoder()
    for (const chunk of chunks) reading.add(chunk)
    return {
      records: reading.finish(),
      buffers: new Set<ArrayBufferLike>(chunks.map(({ buffer }) => buffer))
    }
  }

  it("has its records in the chunks of the snapshot, except those that were split", () => {
    const written = new KvStore()
    for (let i = 0; i < 2000; i++) put(written, `k${i}`, i)
    const { buffers, records } = restored(written)
    const found = recordsOf(records.current.index)
    assert.strictEqual(found.length, 2000)
    for (const { key, revision, value } of found) {
      assert.strictEqual(key, `k${revision}`)
      assertValue(value, valueOf(valueBytes, revision), key)
    }
    const moved = found.filter(({ page }) => !buffers.has(page.bytes.buffer))
    assert.isAbove(buffers.size, 5)
    assert.isBelow(moved.length, buffers.size)
  })

  it("frees a chunk of which few records are left, and writes into none", () => {
    const written = new KvStore()
    for (let i = 0; i < 2000; i++) put(written, `k${i}`, i)
    const { records } = restored(written)
    const kept = records.current.get("k7")!.value
    for (let i = 0; i < 2000; i++) if (i % 10 !== 7) put(records, `k${i}`, 5000 + i, 10)
    for (let i = 0; i < 3000; i++) put(records, "hot", i)
    assert.isAtMost(
      heldBytes(records.current.index),
      2 * (200 * recordBytes() + 1800 * recordBytes(10)) + 16 * pageBytes
    )
    assert.deepStrictEqual(kept, valueOf(valueBytes, 7))
    assert.deepStrictEqual(records.current.get("k17")?.value, valueOf(valueBytes, 17))
  })
})
