/**
 * Tests `RecordHeap`, the memory manager of the key-value store, through a real `KvStore`. A value that the
 * store has returned must never change, and the heap must not hold much more memory than its data needs.
 *
 * - A _record_ is an entry in the form of bytes. It is _live_ until its key is overwritten or deleted.
 * - Records are appended to _pages_ of 64 KiB. A record of more than 8 KiB gets a page of its own.
 * - The 8 newest pages are the _nursery_. When any other page is less than half live, the heap moves the live
 *   records out of it, and reuses it.
 * - `get` returns a view of a page, and so _pins_ that page, which is then never reused.
 * - A _fork_ is a read-only copy of the store, as for a snapshot. Its pages are not reused before `endFork`.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import { KeyProbe } from "../../src/internal/store/KvKey.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as RecordFormat from "../../src/internal/store/RecordFormat.ts"
import type { Records } from "../../src/internal/store/Records.ts"
// `heldBytes` is the memory of a store's pages, `recordsOf` lists its live records, and `newEntry` is the
// entry of a key that was written once.
import { newEntry, heldBytes, recordsOf } from "../support/Records.ts"

const pageBytes = 64 * 1024
const nurseryPages = 8

/** The default size of a value. A page holds 61 records with such values, and the nursery holds 488. */
const valueBytes = 1024

/** An upper bound for the size of a record whose key has at most 10 bytes. */
const recordBytes = (bytes = valueBytes) => RecordFormat.headerBytes + 10 + bytes

/**
 * The most memory that the heap may hold for live records of this total size. Most pages are at least half
 * live. The 16 further pages allow for those that need not be, such as the pages of the nursery.
 */
const maxHeldBytes = (liveBytes: number) => 2 * liveBytes + 16 * pageBytes

/** The value that is written at a revision. Its bytes depend on the revision, so a mix-up is noticed. */
const valueOf = (bytes: number, revision: number) => new Uint8Array(bytes).fill(revision % 251)

/** Puts a value, and then overwrites the array, so that the tests fail if the store has not copied it. */
const put = (
  store: KvStore,
  key: string,
  { bytes = valueBytes, revision }: { revision: number; bytes?: number }
): void => {
  const value = valueOf(bytes, revision)
  store.put(key, value, revision)
  value.fill(0xee)
}

/** Fills pages with records that are not live, by writing the key "hot" again and again. */
const overwriteHotKey = (store: KvStore, { times }: { readonly times: number }): void => {
  for (let revision = 0; revision < times; revision++) put(store, "hot", { revision })
}

/** The buffer of the page that holds a key's record. Unlike `get`, this does not pin the page. */
const bufferOf = (store: KvStore, key: string): ArrayBufferLike =>
  store.current.index.find(new KeyProbe().loadText(key), ({ bytes }) => bytes.buffer)!

/** Compares large arrays much faster than `deepStrictEqual` does. */
const assertSameBytes = (actual: Uint8Array | undefined, expected: Uint8Array, message: string): void =>
  assert.isTrue(actual !== undefined && Buffer.compare(actual, expected) === 0, message)

describe("putting and getting records", () => {
  it("returns the values that were put, from empty ones to those that are larger than a page", () => {
    const store = new KvStore()
    const count = scaled(6000)
    const sizes = [0, 1, 255, 4096, 8192, 70_000]
    const bytesOf = (i: number) => sizes[i % sizes.length]!
    for (let i = 0; i < count; i++) put(store, `k${i}`, { revision: i, bytes: bytesOf(i) })

    assert.strictEqual(store.current.size, count)
    for (let i = 0; i < count; i++) {
      const { revision, value } = store.current.get(`k${i}`)!
      assert.strictEqual(revision, i)
      assertSameBytes(value, valueOf(bytesOf(i), i), `k${i}`)
    }
  })

  describe("with keys that resemble each other", () => {
    const keys = ["a", "ключ", "\uFFFD", "a".repeat(4096), "a".repeat(100)]
    /**
     * A lone surrogate is an invalid key. `TextEncoder` would turn it into U+FFFD, which is one of `keys`.
     */
    const loneSurrogate = "\uD800"
    const nextRevision = keys.length + 1
    const storeWithKeys = () => {
      const store = new KvStore()
      for (const [at, key] of keys.entries()) put(store, key, { revision: at + 1 })
      return store
    }

    it("finds or deletes a key only if all its bytes match", () => {
      const store = storeWithKeys()
      assert.deepStrictEqual(
        keys.map((key) => store.current.revisionOf(key)),
        [1, 2, 3, 4, 5]
      )
      const oneByteTooLong = "a".repeat(4097)
      for (const missingKey of ["", loneSurrogate, oneByteTooLong, "aa", "кл"]) {
        assert.isUndefined(store.current.get(missingKey), missingKey)
        assert.isFalse(store.delete(missingKey, nextRevision), missingKey)
      }
      assert.strictEqual(store.current.size, keys.length)
    })

    it("refuses to put an invalid key", () => {
      const store = storeWithKeys()
      assert.throws(() => put(store, loneSurrogate, { revision: nextRevision }), "invalid key")
      assert.strictEqual(store.current.size, keys.length)
    })
  })
})

describe("the use of memory", () => {
  it("moves no record and wastes little memory if no key is overwritten", () => {
    const store = new KvStore()
    const count = 6000
    put(store, "k0", { revision: 0 })
    const firstBuffer = bufferOf(store, "k0")
    for (let i = 1; i < count; i++) put(store, `k${i}`, { revision: i })

    assert.strictEqual(bufferOf(store, "k0"), firstBuffer)
    // The 2 % allow for the unused end of each page, and the 10 pages for those that are not yet full.
    assert.isAtMost(heldBytes(store.current.index), count * recordBytes() * 1.02 + 10 * pageBytes)
  })

  it("moves the only live record out of a page when that page leaves the nursery", () => {
    const store = new KvStore()
    const revision = 7
    put(store, "old", { revision })
    const firstBuffer = bufferOf(store, "old")

    // These writes still fit into the nursery, which holds 488 records.
    overwriteHotKey(store, { times: 430 })
    assert.strictEqual(bufferOf(store, "old"), firstBuffer)

    // These push the first page out of it.
    overwriteHotKey(store, { times: 200 })
    assert.notStrictEqual(bufferOf(store, "old"), firstBuffer)
    assert.deepStrictEqual(store.current.get("old"), newEntry("old", valueOf(valueBytes, revision), revision))
  })

  it("reuses a page without live records, unless a read has pinned it", () => {
    const store = new KvStore()
    /** Overwrites one key often enough to fill almost 40 pages, and counts the buffers that it was in. */
    const countBuffers = ({ readsEachValue }: { readonly readsEachValue: boolean }) => {
      const buffers = new Set<ArrayBufferLike>()
      for (let i = 0; i < 2400; i++) {
        put(store, "hot", { revision: i })
        if (readsEachValue) store.current.get("hot")
        buffers.add(bufferOf(store, "hot"))
      }
      return buffers.size
    }
    assert.strictEqual(countBuffers({ readsEachValue: false }), nurseryPages)
    assert.isAtLeast(countBuffers({ readsEachValue: true }), 37)
  })

  it("reuses a page without live records, unless a fork may still read it", () => {
    const forkInterval = 500
    /**
     * Overwrites 1,000 keys in turn, and counts the buffers that they were in. Unless `forks` is "None", it
     * takes a fork after every 500 writes. "EndedLater" ends that fork halfway to the next one.
     */
    const countBuffers = (forks: "None" | "NeverEnded" | "EndedAtOnce" | "EndedLater") => {
      const store = new KvStore()
      const buffers = new Set<ArrayBufferLike>()
      let forkToEnd: Records | undefined
      for (let i = 0; i < scaled(20_000, 5000); i++) {
        const key = `k${i % 1000}`
        put(store, key, { revision: i })
        buffers.add(bufferOf(store, key))
        const isHalfwayToNextFork = i % forkInterval === forkInterval / 2
        if (isHalfwayToNextFork && forkToEnd !== undefined) store.endFork(forkToEnd)
        const isForkDue = forks !== "None" && i % forkInterval === 0
        if (isForkDue) {
          const fork = store.fork()
          if (forks === "EndedAtOnce") store.endFork(fork)
          if (forks === "EndedLater") forkToEnd = fork
        }
      }
      return buffers.size
    }
    // The 1,000 records fill 17 pages. The heap may use twice as many, and the nursery.
    const maxPages = 2 * 17 + nurseryPages
    assert.isAtMost(countBuffers("None"), maxPages)
    assert.isAtMost(countBuffers("EndedAtOnce"), maxPages)
    // The pages that are emptied during a fork can be reused only after it, so a few more are needed.
    assert.isAtMost(countBuffers("EndedLater"), maxPages + 8)
    // Without any reuse, 20,000 records fill 328 pages.
    assert.isAtLeast(countBuffers("NeverEnded"), scaled(300, 75))
  })

  it("holds at most about twice the size of its live records, after random overwrites and deletions", () => {
    const store = new KvStore()
    const rng = makeRng(5)
    const keyCount = 3000
    const writes = 40_000
    const valueBytesByKey = new Map<string, number>()
    const assertMemoryIsBounded = () => {
      let liveBytes = 0
      for (const bytes of valueBytesByKey.values()) liveBytes += recordBytes(bytes)
      assert.isAtMost(heldBytes(store.current.index), maxHeldBytes(liveBytes))
    }

    // Overwrite random keys with values of mixed sizes.
    for (let revision = 1; revision <= writes; revision++) {
      const key = `key ${rng.below(keyCount)}`
      const bytes = rng.oneOf([40, 300, 4000, 9000])
      put(store, key, { revision, bytes })
      valueBytesByKey.set(key, bytes)
      if (revision % 8000 === 0) assertMemoryIsBounded()
    }

    // Keep only every 17th key, which leaves a few live records scattered over many pages.
    for (let i = 0; i < keyCount; i++) {
      if (i % 17 === 0) continue
      store.delete(`key ${i}`, writes + 1)
      valueBytesByKey.delete(`key ${i}`)
    }
    assert.strictEqual(store.current.size, valueBytesByKey.size)
    assertMemoryIsBounded()
  })
})

describe("while it moves records and reuses pages, the heap", () => {
  // The page to which records are moved can itself be less than half live by the time it is full. The heap
  // then empties it in the middle of moving a record.
  it.each([
    { keyCount: 1000, bytes: 4096 },
    { keyCount: 100, bytes: 4096 },
    { keyCount: 300, bytes: 1000 },
    { keyCount: 10, bytes: 6000 }
  ])(
    "loses no record while $keyCount keys are overwritten at random with values of $bytes bytes",
    ({ bytes, keyCount }) => {
      const rng = makeRng(keyCount)
      const store = new KvStore()
      const revisionByKey = new Map<string, number>()
      for (let revision = 1; revision <= scaled(20_000); revision++) {
        const key = `k${rng.below(keyCount)}`
        put(store, key, { revision, bytes })
        revisionByKey.set(key, revision)
      }
      const found = recordsOf(store.current.index).map(({ key, revision }) => [key, revision] as const)
      assert.deepStrictEqual(new Map(found), revisionByKey)
    }
  )

  it("never changes a value that it has returned, that a fork contains, or that is still live", () => {
    /** A fork, with the revision that each key had when it was taken. */
    interface Fork {
      readonly records: Records
      readonly expected: ReadonlyMap<string, number>
    }
    const rng = makeRng(11)
    const oneIn = (count: number) => rng.below(count) === 0
    const store = new KvStore()
    const revisionByKey = new Map<string, number>()
    const returnedEntries: Array<Entry> = []
    const openForks: Array<Fork> = []

    const bytesOf = (revision: number) => 200 + (revision % 7) * 700
    /** Some keys are written often, some sometimes, and some once. So most pages stay partly live. */
    const drawKeyToWrite = (revision: number) => {
      const hotKey = `hot ${rng.below(20)}`
      const warmKey = `warm ${rng.below(2000)}`
      const choice = rng.below(30)
      if (choice < 14) return hotKey
      if (choice < 28) return warmKey
      return `cold ${revision}`
    }
    const drawExistingKey = () => Array.from(revisionByKey.keys())[rng.below(revisionByKey.size)]!
    const takeFork = (): Fork => ({ records: store.fork(), expected: new Map(revisionByKey) })
    const assertIntact = ({ expected, records }: Fork) => {
      const found = recordsOf(records.index)
      assert.strictEqual(records.size, expected.size)
      assert.strictEqual(found.length, expected.size)
      for (const { key, revision, value } of found) {
        assert.strictEqual(revision, expected.get(key))
        assertSameBytes(value, valueOf(bytesOf(revision), revision), key)
      }
    }

    // Write in every step. Now and then, read or delete a key, or take a fork.
    for (let revision = 1; revision < scaled(40_000, 6000); revision++) {
      const key = drawKeyToWrite(revision)
      put(store, key, { revision, bytes: bytesOf(revision) })
      revisionByKey.set(key, revision)
      if (oneIn(500)) returnedEntries.push(store.current.get(drawExistingKey())!)
      if (oneIn(900)) {
        const keyToDelete = drawExistingKey()
        assert.isTrue(store.delete(keyToDelete, revision))
        revisionByKey.delete(keyToDelete)
      }
      // Most forks end at once, which must not free the pages of the older ones that are still open.
      if (oneIn(500)) store.endFork(store.fork())
      if (oneIn(1000)) openForks.push(takeFork())
      if (openForks.length > 3) {
        const fork = openForks.splice(rng.below(openForks.length), 1)[0]!
        assertIntact(fork)
        store.endFork(fork.records)
      }
    }

    // Check the returned values, the open forks, and, through one more fork, the live records.
    for (const { revision, value } of returnedEntries)
      assert.deepStrictEqual(value, valueOf(bytesOf(revision), revision))
    assert.isAbove(openForks.length, 1)
    for (const fork of [...openForks, takeFork()]) assertIntact(fork)
  })
})

describe("a store that was restored from a snapshot", () => {
  const keyCount = 2000

  /** Writes each key `k<i>` at revision `i`, and restores a new store from the chunks of a snapshot. */
  const restoreStore = () => {
    const original = new KvStore()
    for (let i = 0; i < keyCount; i++) put(original, `k${i}`, { revision: i })
    const chunks = Array.from(KvSnapshot.encode(original.fork(), KvSnapshot.makePreamble(original)))
    const decoder = new KvSnapshot.Decoder()
    for (const chunk of chunks) decoder.add(chunk)
    return { store: decoder.finish(), chunks }
  }

  it("uses the snapshot's chunks as pages, and copies only records that span two chunks", () => {
    const { chunks, store } = restoreStore()
    const found = recordsOf(store.current.index)
    assert.strictEqual(found.length, keyCount)
    for (const { key, revision, value } of found) {
      assert.strictEqual(key, `k${revision}`)
      assertSameBytes(value, valueOf(valueBytes, revision), key)
    }

    const chunkBuffers = new Set<ArrayBufferLike>(chunks.map(({ buffer }) => buffer))
    const copied = found.filter(({ page }) => !chunkBuffers.has(page.bytes.buffer))
    assert.isAbove(chunkBuffers.size, 5)
    // Each boundary between two chunks cuts at most one record.
    assert.isBelow(copied.length, chunkBuffers.size)
  })

  it("lets go of chunks in which few records are live, and never writes into a chunk", () => {
    const { chunks, store } = restoreStore()
    const chunksBefore = Buffer.concat(chunks)
    const returnedValue = store.current.get("k7")!.value

    // Overwrite nine keys in ten with small values. The keys `k7`, `k17` and so on keep theirs.
    const smallBytes = 10
    for (let i = 0; i < keyCount; i++)
      if (i % 10 !== 7) put(store, `k${i}`, { revision: 5000 + i, bytes: smallBytes })
    // These writes would fill any chunk that the heap reused as a page.
    overwriteHotKey(store, { times: 3000 })

    const keptKeys = keyCount / 10
    const liveBytes = keptKeys * recordBytes() + (keyCount - keptKeys) * recordBytes(smallBytes)
    assert.isAtMost(heldBytes(store.current.index), maxHeldBytes(liveBytes))
    assert.deepStrictEqual(returnedValue, valueOf(valueBytes, 7))
    assert.deepStrictEqual(store.current.get("k17")?.value, valueOf(valueBytes, 17))
    assertSameBytes(Buffer.concat(chunks), chunksBefore, "the chunks are unchanged")
  })
})
