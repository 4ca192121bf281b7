/**
 * Tests the key-value store's state machine without a node: its replies to writes, its revisions, its
 * snapshots, and its _digest_, a checksum of the state that nodes compare to detect that they have diverged.
 *
 * `Fixture.make` creates an empty instance, to which a test applies commands by hand. `atIndex` gives a
 * command its log index. A _revision_ is the log index of a write.
 *
 * A snapshot is a sequence of _chunks_. It has a header, a preamble with the quota, users and leases, a
 * _record_ for each key with its value and revisions, and then all keys again in sorted order.
 * `KvSnapshot.ts` has the layout.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert, describe, it } from "@effect/vitest"
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import { includesSlow, sample, scaled } from "../../../../tools/vitest/Scale.ts"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import type { KvCommand, KvState } from "../../src/KvMachine.ts"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import * as RecordFormat from "../../src/internal/store/RecordFormat.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as Commands from "../support/Commands.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

type Instance = ReturnType<typeof Fixture.make>

const { machine } = Fixture
const bytes = (text: string) => new TextEncoder().encode(text)

/** The `meta` of the command at this log index. */
const atIndex = (index: number) => metaAt(index - 1)

/** Applies a put without a condition or a lease at the log index `index`. */
const applyPut = (
  instance: Instance,
  { index, key, value }: { key: string; value: Uint8Array; index: number }
) => instance.apply({ _tag: "Put", key, value }, atIndex(index))

const valueAndRevision = (entry: ReturnType<KvState["get"]>) =>
  entry === undefined ? undefined : { value: entry.value, revision: entry.revision }

/** Creates a new instance from the chunks of a snapshot. */
const restoredFrom = (chunks: Iterable<Uint8Array>): Instance => {
  const instance = Fixture.make()
  restoreFrom(instance, chunks)
  return instance
}

/** Turns a counter into a byte. 251 is prime, so the pattern does not repeat in step with chunks or pages. */
const patternByte = (counter: number) => counter % 251

/** Cuts `whole` into chunks of `chunkBytes`, each with a buffer of its own. */
const copyInChunks = (whole: Uint8Array, chunkBytes: number) => {
  const chunks: Array<Uint8Array> = []
  for (let start = 0; start < whole.byteLength; start += chunkBytes)
    chunks.push(Uint8Array.from(whole.subarray(start, start + chunkBytes)))
  return chunks
}

/** A model of the store as a plain `Map`. `apply` returns the reply that the state machine must give. */
const makeModel = () => {
  const map = new Map<string, { readonly value: Uint8Array; readonly revision: number }>()
  const apply = (command: Commands.KvWrite, index: number): object => {
    const current = map.get(command.key)
    const failsCondition =
      (command.condition?._tag === "IfAbsent" && current !== undefined) ||
      (command.condition?._tag === "IfMatch" && current?.revision !== command.condition.revision)
    if (failsCondition)
      return { _tag: "ConditionFailed", key: command.key, revision: current?.revision ?? null }
    if (command._tag === "Delete") {
      const existed = map.delete(command.key)
      return { _tag: "Done", value: existed }
    }
    map.set(command.key, { value: command.value, revision: index })
    return { _tag: "Done", value: index }
  }
  return { map, apply }
}

describe("writes", () => {
  it.prop(
    "random puts and deletions give the same replies and contents as in a plain Map",
    [Arbitrary.array(Commands.write, { maxLength: 40 })],
    ([commands]) => {
      const instance = Fixture.make()
      const model = makeModel()
      commands.forEach((command, at) => {
        const meta = atIndex(at + 1)
        assert.deepStrictEqual(instance.apply(command, meta), model.apply(command, meta.index))
      })
      assert.strictEqual(instance.view().size, model.map.size)
      for (const [key, stored] of model.map)
        assert.deepStrictEqual(valueAndRevision(instance.view().get(key)), stored)
    }
  )

  it("a key's revision is the log index of its last write", () => {
    const instance = Fixture.make()
    const put = (key: string) => ({ _tag: "Put", key, value: bytes("v") }) as const
    instance.apply(put("a"), atIndex(5))
    instance.apply(put("b"), atIndex(7))
    instance.apply(put("a"), atIndex(10))
    assert.strictEqual(instance.view().get("a")?.revision, 10)
    assert.strictEqual(instance.view().get("b")?.revision, 7)
  })

  it("a key's version counts the writes since it was created, also after a restore", () => {
    const instance = Fixture.make()
    const put = { _tag: "Put", key: "a", value: bytes("v") } as const
    const numbersOf = ({ view }: Instance) => {
      const { createRevision, revision, version } = view().get("a")!
      return { createRevision, revision, version }
    }
    instance.apply(put, atIndex(2))
    instance.apply(put, atIndex(5))
    instance.apply(put, atIndex(7))
    assert.deepStrictEqual(numbersOf(instance), { createRevision: 2, revision: 7, version: 3 })
    const restored = restoredFrom(instance.snapshot())
    assert.deepStrictEqual(numbersOf(restored), { createRevision: 2, revision: 7, version: 3 })

    // After a deletion, the count starts again.
    instance.apply({ _tag: "Delete", key: "a" }, atIndex(8))
    instance.apply(put, atIndex(9))
    assert.deepStrictEqual(numbersOf(instance), { createRevision: 9, revision: 9, version: 1 })
  })

  it("the store's revision is that of the last command that changed a key, also after a restore", () => {
    const instance = Fixture.make()
    /** Applies the command, and returns the store's revision. It also checks that a snapshot keeps it. */
    const revisionAfter = (command: KvCommand, index: number) => {
      instance.apply(command, atIndex(index))
      const restored = restoredFrom(instance.snapshot())
      assert.strictEqual(restored.view().revision, instance.view().revision)
      return instance.view().revision
    }
    assert.strictEqual(instance.view().revision, 0)
    // Only the commands at the indexes 3 and 6 change a key. The others miss it, or fail their condition.
    assert.strictEqual(revisionAfter({ _tag: "Delete", key: "a" }, 1), 0)
    assert.strictEqual(revisionAfter({ _tag: "Put", key: "a", value: bytes("v") }, 3), 3)
    const condition = { _tag: "IfAbsent" } as const
    assert.strictEqual(revisionAfter({ _tag: "Put", key: "a", value: bytes("v"), condition }, 4), 3)
    assert.strictEqual(revisionAfter({ _tag: "Delete", key: "b" }, 5), 3)
    assert.strictEqual(revisionAfter({ _tag: "Delete", key: "a" }, 6), 6)
  })

  it("a put whose condition fails changes nothing, and returns the key's current revision", () => {
    const instance = Fixture.make()
    applyPut(instance, { key: "a", value: bytes("first"), index: 1 })
    const late = { _tag: "Put", key: "a", value: bytes("late") } as const

    const ifAbsent = instance.apply({ ...late, condition: { _tag: "IfAbsent" } }, atIndex(2))
    assert.deepStrictEqual(ifAbsent, { _tag: "ConditionFailed", key: "a", revision: 1 })

    const wrongRevision = instance.apply({ ...late, condition: { _tag: "IfMatch", revision: 9 } }, atIndex(3))
    assert.deepStrictEqual(wrongRevision, { _tag: "ConditionFailed", key: "a", revision: 1 })

    const missingKey = instance.apply(
      { ...late, key: "b", condition: { _tag: "IfMatch", revision: 1 } },
      atIndex(4)
    )
    assert.deepStrictEqual(missingKey, { _tag: "ConditionFailed", key: "b", revision: null })

    assert.deepStrictEqual(valueAndRevision(instance.view().get("a")), { value: bytes("first"), revision: 1 })
  })

  it("a stored value does not change when the Buffer from which its command was decoded is overwritten", () => {
    const instance = Fixture.make()
    const put: KvCommand = { _tag: "Put", key: "a", value: bytes("kept") }
    // Unlike that of a `Uint8Array`, the `slice` of a `Buffer` makes no copy.
    const payload = Buffer.from(machine.command.encode(put))
    instance.apply(machine.command.decode(payload) as KvCommand, atIndex(1))
    payload.fill(0)
    assert.deepStrictEqual(instance.view().get("a")?.value, bytes("kept"))
  })
})

describe("the chunks of a snapshot", () => {
  it("no chunk exceeds the size limit, and a value that is larger than a chunk is restored", () => {
    const instance = Fixture.make()
    const large = new Uint8Array(2 * KvSnapshot.maxChunkBytes + 17).map((_, at) => patternByte(at))
    applyPut(instance, { key: "large", value: large, index: 1 })
    applyPut(instance, { key: "small", value: bytes("x"), index: 2 })
    const chunks = Array.from(instance.snapshot())
    assert.isAbove(chunks.length, 2)
    for (const chunk of chunks) assert.isAtMost(chunk.byteLength, KvSnapshot.maxChunkBytes)
    const restored = restoredFrom(chunks)
    assert.deepStrictEqual(valueAndRevision(restored.view().get("large")), { value: large, revision: 1 })
    assert.deepStrictEqual(valueAndRevision(restored.view().get("small")), { value: bytes("x"), revision: 2 })
  })

  // The first record follows the 48 bytes of the snapshot's header and preamble. So these sizes move the
  // boundary between two chunks through the end of the first record, and into the header of the second.
  it.each(sample(Array.from({ length: 60 }, (_, shortfall) => shortfall)))(
    "one or two records that are %i bytes smaller than a chunk are restored",
    (shortfall) => {
      const headerAndKeyBytes = RecordFormat.headerBytes + "a".length
      const value = new Uint8Array(KvSnapshot.maxChunkBytes - headerAndKeyBytes - shortfall).fill(shortfall)
      const instance = Fixture.make()
      for (const [at, key] of ["a", "b"].entries()) {
        const index = at + 1
        applyPut(instance, { key, value, index })
        const chunks = Array.from(instance.snapshot())
        for (const chunk of chunks) assert.isAtMost(chunk.byteLength, KvSnapshot.maxChunkBytes)
        const restored = restoredFrom(chunks)
        assert.strictEqual(restored.view().size, index)
        assert.deepStrictEqual(valueAndRevision(restored.view().get(key)), { value, revision: index })
      }
    }
  )

  // Encoding a larger state at once would block the event loop for too long.
  it("a state is encoded at once only up to 2048 keys and 1 MiB, with the same bytes as chunk by chunk", () => {
    /** The number of chunks that `encodeSmall` makes of such a state, or `undefined` if it declines. */
    const chunksAtOnce = ({ keys, valueBytes }: { keys: number; valueBytes: number }) => {
      const store = new KvStore()
      for (let key = 0; key < keys; key++) store.put(`k${key}`, new Uint8Array(valueBytes), key + 1)
      const noPreamble = new Uint8Array()
      const chunks = KvSnapshot.encodeSmall(store.current, noPreamble)
      if (chunks === undefined) return undefined
      const chunkByChunk = Array.from(KvSnapshot.encode(store.fork(), noPreamble))
      assert.isTrue(Buffer.concat(chunks).equals(Buffer.concat(chunkByChunk)))
      return chunks.length
    }
    assert.strictEqual(chunksAtOnce({ keys: 0, valueBytes: 0 }), 1)

    // The limit on keys. These take about 600 KiB, and a chunk has 256 KiB.
    assert.strictEqual(chunksAtOnce({ keys: 2048, valueBytes: 256 }), 3)
    assert.isUndefined(chunksAtOnce({ keys: 2049, valueBytes: 256 }))

    // The limit on bytes. Eight records of 128 KiB fill four chunks, and the header and the keys need a
    // fifth.
    const valueBytes = 128 * 1024 - RecordFormat.headerBytes - "k0".length
    assert.strictEqual(chunksAtOnce({ keys: 8, valueBytes }), 5)
    assert.isUndefined(chunksAtOnce({ keys: 8, valueBytes: valueBytes + 1 }))
  })
})

describe("reading a snapshot", () => {
  // A state of up to 2048 keys and 1 MiB is encoded at once. A larger one is encoded as its chunks are read.
  it.each([
    { what: "a small state", keys: 100, valueBytes: 100 },
    { what: "a state with many keys", keys: 5000, valueBytes: 10 },
    { what: "a state with many bytes", keys: 100, valueBytes: 20_000 }
  ])("a snapshot of $what does not change, however late its chunks are read", ({ keys, valueBytes }) => {
    const instance = Fixture.make()
    const write = (key: number, { index }: { readonly index: number }) => {
      const value = new Uint8Array(valueBytes).fill(patternByte(index - 1))
      applyPut(instance, { key: `k${key}`, value, index })
    }
    for (let key = 0; key < keys; key++) write(key, { index: key + 1 })
    const readAtOnce = Array.from(instance.snapshot())

    // Take a second snapshot, but overwrite every other key and delete one before reading it.
    const unread = instance.snapshot()
    for (let key = 0; key < keys; key += 2) write(key, { index: keys + key + 1 })
    instance.apply({ _tag: "Delete", key: "k1" }, atIndex(2 * keys + 1))
    const readLate = Array.from(unread)

    assert.isTrue(Buffer.concat(readLate).equals(Buffer.concat(readAtOnce)))
    const restored = restoredFrom(readLate)
    assert.strictEqual(restored.view().get("k0")?.revision, 1)
    assert.strictEqual(restored.view().size, keys)
  })

  if (includesSlow)
    it("a snapshot is changed neither by writes while it is read, nor by writes after it is restored", () => {
      const rng = makeRng(7)
      const keys = scaled(4000, 1000)
      let lastIndex = 0
      const write = (instance: Instance, key: number) => {
        const value = new Uint8Array(1000).fill(patternByte(lastIndex))
        lastIndex += 1
        applyPut(instance, { key: `k${key}`, value, index: lastIndex })
      }
      const instance = Fixture.make()
      for (let key = 0; key < keys; key++) write(instance, key)
      const expected = Buffer.concat(Array.from(instance.snapshot()))

      // Overwrite random keys after each chunk. The store must not reuse memory that the snapshot still
      // needs.
      const taken: Array<Uint8Array> = []
      for (const chunk of instance.snapshot()) {
        taken.push(chunk)
        for (let writes = 0; writes < 2000; writes++) write(instance, rng.below(keys))
      }
      assert.isTrue(Buffer.concat(taken).equals(expected))

      // A restored store leaves its records in the chunks, and must never write to those. Give the chunks the
      // size of the pages that the store allocates and reuses itself (`RecordHeap.ts`), so that they look
      // alike.
      const pageBytes = 64 * 1024
      const chunks = copyInChunks(expected, pageBytes)
      const restored = restoredFrom(chunks)
      for (let writes = 0; writes < 10 * keys; writes++) write(restored, writes % keys)
      assert.isTrue(Buffer.concat(chunks).equals(expected))
    })

  it("reading a large snapshot a second time throws", () => {
    // With more than 2048 keys, the chunks are encoded as they are read, and the store then reuses the
    // memory.
    const instance = Fixture.make()
    for (let key = 0; key < 3000; key++)
      applyPut(instance, { key: `k${key}`, value: new Uint8Array(8), index: key + 1 })
    const taken = instance.snapshot()
    assert.isNotEmpty(Array.from(taken))
    assert.throws(() => Array.from(taken), "A snapshot can be read only once")
  })
})

describe("restoring a snapshot", () => {
  describe("a snapshot with the keys a and b", () => {
    // The offsets in this snapshot. Its header and its preamble take 24 bytes each, and its values are empty.
    const recordBytes = RecordFormat.headerBytes + "a".length
    const firstRecordAt = 48
    const secondRecordAt = firstRecordAt + recordBytes
    const sortedKeysAt = secondRecordAt + recordBytes

    const validSnapshot = () => {
      const original = Fixture.make()
      applyPut(original, { key: "a", value: bytes(""), index: 1 })
      applyPut(original, { key: "b", value: bytes(""), index: 2 })
      return Buffer.concat(Array.from(original.snapshot()))
    }
    const assertRefused = (chunks: ReadonlyArray<Uint8Array>, reason: RegExp) =>
      assert.throws(() => restoredFrom(chunks), Schema.SchemaError, reason)

    it("is refused if a key has two records", () => {
      const snapshot = validSnapshot()
      // Overwrite the second record with the first.
      snapshot.copyWithin(secondRecordAt, firstRecordAt, secondRecordAt)
      assertRefused([snapshot], /the key "[ab]" has two records/)
    })

    it.each([1.5, -1, NaN])("is refused if its header announces %d keys", (keyCount) => {
      const snapshot = validSnapshot()
      // The number of keys is the first field.
      snapshot.writeDoubleLE(keyCount)
      assertRefused([snapshot], /invalid number of keys/)
    })

    it("is restored despite empty chunks in the middle and at the end, and the store keeps none of those", () => {
      const snapshot = validSnapshot()
      const decoder = new KvSnapshot.Decoder()
      const empty = new Uint8Array()
      const inPreamble = 40
      const chunks = [snapshot.subarray(0, inPreamble), empty, snapshot.subarray(inPreamble), empty]
      for (const chunk of chunks) decoder.add(chunk)
      const { current } = decoder.finish()
      assert.strictEqual(current.size, 2)
      // The store keeps the chunks that contain its records as its pages.
      for (const page of current.index.keptPages) assert.isAbove(page.bytes.byteLength, 0)
    })

    it("is refused if its sorted keys include a third one, which has no record", () => {
      // Each of the sorted keys follows its length, which is a little-endian uint16.
      assertRefused([Buffer.concat([validSnapshot(), Uint8Array.of(1, 0), bytes("c")])], /trailing data/)
    })

    it("is refused if one of its sorted keys differs from that of its record", () => {
      // The last byte is the last sorted key, "b". With "c" in its place, the keys are still in order.
      assertRefused([Buffer.concat([validSnapshot().subarray(0, -1), bytes("c")])], /has no record/)
    })

    it("is refused if one of its sorted keys is too large for the index of keys", () => {
      // The index keeps the keys in leaves of 16 KiB (`KeyLeaf.ts`), so this one fits into none.
      const snapshot = Buffer.concat([validSnapshot(), new Uint8Array(20_000)])
      snapshot.writeUInt16LE(20_000, sortedKeysAt)
      assertRefused([snapshot], /this one is 20000/)
    })
  })

  it("a snapshot that is truncated or has additional bytes is refused, and the state does not change", () => {
    const original = Fixture.make()
    applyPut(original, { key: "a", value: bytes("value"), index: 1 })
    const whole = Array.from(original.snapshot())[0]!
    const instance = Fixture.make()
    applyPut(instance, { key: "own", value: bytes("mine"), index: 1 })

    // Truncated at each byte.
    for (let length = 0; length < whole.byteLength; length++) {
      assert.throws(() => restoreFrom(instance, [whole.subarray(0, length)]), Schema.SchemaError)
    }

    // Additional bytes in a chunk of their own.
    assert.throws(() => restoreFrom(instance, [whole, whole]), Schema.SchemaError)

    // Additional bytes, wherever the boundary between two chunks is.
    const thrice = Buffer.concat([whole, whole, whole])
    for (let cut = 0; cut < thrice.byteLength; cut++) {
      const chunks = [thrice.subarray(0, cut), thrice.subarray(cut)]
      assert.throws(() => restoreFrom(instance, chunks), Schema.SchemaError)
    }

    assert.strictEqual(instance.view().get("own")?.revision, 1)
    assert.strictEqual(instance.view().size, 1)
  })
})

describe("the digest", () => {
  /**
   * A digest is computed in steps. Each call of `step` returns `undefined`, until the last returns the
   * digest.
   */
  const finishDigest = (step: () => number | undefined): number => {
    for (let steps = 0; steps < 10_000; steps++) {
      const digest = step()
      if (digest !== undefined) return digest
    }
    return assert.fail("the computation of the digest does not end")
  }
  const digestOf = (instance: Instance) => finishDigest(instance.digest())

  /** Writes a key at the log index `index`. By default, each write has another value. */
  const put = (
    instance: Instance,
    { index, key, text = `${index - 1}` }: { key: number; index: number; text?: string }
  ) => applyPut(instance, { key: `key ${key}`, value: bytes(text), index })

  /** Two instances with the same contents, but with different layouts in memory. */
  const makeEqualInstances = () => {
    // The original writes 5000 keys in a scattered order, most of them twice, and deletes 4000 again. The
    // restored instance lacks the gaps that those commands have left behind.
    const original = Fixture.make()
    const writes = 9000
    for (let count = 1; count <= writes; count++) put(original, { key: (count * 7) % 5000, index: count + 1 })
    const firstDeletionIndex = writes + 2
    for (let key = 0; key < 4000; key++)
      original.apply({ _tag: "Delete", key: `key ${key}` }, atIndex(firstDeletionIndex + key))
    const restored = restoredFrom(original.snapshot())

    // Both get the same further writes, which create some keys and overwrite others.
    for (const instance of [original, restored])
      for (let count = 20_000; count < 23_000; count++) put(instance, { key: count % 4500, index: count + 1 })
    return { original, restored }
  }

  it("depends only on the contents that the store has when the computation begins", () => {
    const { original, restored } = makeEqualInstances()
    assert.strictEqual(digestOf(original), digestOf(restored))

    // One more write changes the digest, but not the result of a computation that began before it.
    const digestBeforeWrite = digestOf(original)
    const begunBeforeWrite = original.digest()
    put(original, { key: 1, index: 30_001, text: "another value" })
    assert.notStrictEqual(digestOf(original), digestOf(restored))
    assert.strictEqual(finishDigest(begunBeforeWrite), digestBeforeWrite)
  })
})
