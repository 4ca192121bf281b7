/** The key-value machine: replies compared with a plain Map, and snapshots. */
import { makeRng } from "@effect-raft/testing/Faults"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert, describe, it } from "@effect/vitest"
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import { includesSlow, sample, scaled } from "../../../../tools/vitest/Scale.ts"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import type { KvCommand, KvState } from "../../src/KvMachine.ts"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as Commands from "../support/Commands.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

const { machine } = Fixture
const bytes = (text: string) => new TextEncoder().encode(text)
const plain = (stored: ReturnType<KvState["get"]>) =>
  stored === undefined ? undefined : { value: stored.value, revision: stored.revision }

/** A simple model of the machine, which returns the expected replies. */
const model = () => {
  const map = new Map<string, { readonly value: Uint8Array; readonly revision: number }>()
  const apply = (command: Commands.KvWrite, index: number): object => {
    const current = map.get(command.key)
    const fails =
      (command.condition?._tag === "IfAbsent" && current !== undefined) ||
      (command.condition?._tag === "IfMatch" && current?.revision !== command.condition.revision)
    if (fails) return { _tag: "ConditionFailed", key: command.key, revision: current?.revision ?? null }
    if (command._tag === "Delete") return { _tag: "Done", value: map.delete(command.key) }
    map.set(command.key, { value: command.value, revision: index })
    return { _tag: "Done", value: index }
  }
  return { map, apply }
}

describe("the machine", () => {
  it.prop("replies like a plain map", [Arbitrary.array(Commands.write, { maxLength: 40 })], ([commands]) => {
    const instance = Fixture.make()
    const { apply, map } = model()
    commands.forEach((command, position) => {
      const meta = metaAt(position)
      assert.deepStrictEqual(instance.apply(command, meta), apply(command, meta.index))
    })
    assert.strictEqual(instance.view().size, map.size)
    for (const [key, stored] of map) assert.deepStrictEqual(plain(instance.view().get(key)), stored)
  })

  it("a key's revision is the log index of its last write", () => {
    const instance = Fixture.make()
    const put = (key: string, position: number) =>
      instance.apply({ _tag: "Put", key, value: bytes("v") }, metaAt(position))
    put("a", 4)
    put("b", 6)
    put("a", 9)
    assert.strictEqual(instance.view().get("a")?.revision, 10)
    assert.strictEqual(instance.view().get("b")?.revision, 7)
  })

  it("an entry counts the writes since its key was created, also after a restore", () => {
    const instance = Fixture.make()
    const apply = (command: KvCommand, position: number) => instance.apply(command, metaAt(position))
    const put = { _tag: "Put", key: "a", value: bytes("v") } as const
    const numbersOf = ({ view }: typeof instance) => {
      const { createRevision, revision, version } = view().get("a")!
      return { createRevision, revision, version }
    }
    apply(put, 1)
    apply(put, 4)
    apply(put, 6)
    assert.deepStrictEqual(numbersOf(instance), { createRevision: 2, revision: 7, version: 3 })
    const restored = Fixture.make()
    restoreFrom(restored, instance.snapshot())
    assert.deepStrictEqual(numbersOf(restored), { createRevision: 2, revision: 7, version: 3 })
    apply({ _tag: "Delete", key: "a" }, 7)
    apply(put, 8)
    assert.deepStrictEqual(numbersOf(instance), { createRevision: 9, revision: 9, version: 1 })
  })

  it("the state has the revision of the last change, also after a restore", () => {
    const instance = Fixture.make()
    const revisionAfter = (command: KvCommand, position: number) => {
      instance.apply(command, metaAt(position))
      const restored = Fixture.make()
      restoreFrom(restored, instance.snapshot())
      assert.strictEqual(restored.view().revision, instance.view().revision)
      return instance.view().revision
    }
    assert.strictEqual(instance.view().revision, 0)
    assert.strictEqual(revisionAfter({ _tag: "Delete", key: "a" }, 0), 0)
    assert.strictEqual(revisionAfter({ _tag: "Put", key: "a", value: bytes("v") }, 2), 3)
    const condition = { _tag: "IfAbsent" } as const
    assert.strictEqual(revisionAfter({ _tag: "Put", key: "a", value: bytes("v"), condition }, 3), 3)
    assert.strictEqual(revisionAfter({ _tag: "Delete", key: "b" }, 4), 3)
    assert.strictEqual(revisionAfter({ _tag: "Delete", key: "a" }, 5), 6)
  })

  it("a failed condition changes nothing and returns the current revision", () => {
    const instance = Fixture.make()
    const apply = (command: KvCommand, position: number) => instance.apply(command, metaAt(position))
    apply({ _tag: "Put", key: "a", value: bytes("first") }, 0)
    const late = { _tag: "Put", key: "a", value: bytes("late") } as const
    assert.deepStrictEqual(apply({ ...late, condition: { _tag: "IfAbsent" } }, 1), {
      _tag: "ConditionFailed",
      key: "a",
      revision: 1
    })
    assert.deepStrictEqual(apply({ ...late, condition: { _tag: "IfMatch", revision: 9 } }, 2), {
      _tag: "ConditionFailed",
      key: "a",
      revision: 1
    })
    assert.deepStrictEqual(apply({ ...late, key: "b", condition: { _tag: "IfMatch", revision: 1 } }, 3), {
      _tag: "ConditionFailed",
      key: "b",
      revision: null
    })
    assert.deepStrictEqual(plain(instance.view().get("a")), { value: bytes("first"), revision: 1 })
  })

  it("keeps no reference to a Node Buffer from which a command was decoded", () => {
    const instance = Fixture.make()
    const put: KvCommand = { _tag: "Put", key: "a", value: bytes("kept") }
    const payload = Buffer.from(machine.command.encode(put))
    instance.apply(machine.command.decode(payload) as KvCommand, metaAt(0))
    payload.fill(0)
    assert.deepStrictEqual(instance.view().get("a")?.value, bytes("kept"))
  })

  it("the chunks of a snapshot are bounded, and a value larger than a chunk survives", () => {
    const instance = Fixture.make()
    const large = new Uint8Array(2 * KvSnapshot.maxChunkBytes + 17).map((_, at) => at % 251)
    instance.apply({ _tag: "Put", key: "large", value: large }, metaAt(0))
    instance.apply({ _tag: "Put", key: "small", value: bytes("x") }, metaAt(1))
    const chunks = Array.from(instance.snapshot())
    assert.isAbove(chunks.length, 2)
    for (const chunk of chunks) assert.isAtMost(chunk.byteLength, KvSnapshot.maxChunkBytes)
    const restored = Fixture.make()
    restoreFrom(restored, chunks)
    assert.deepStrictEqual(plain(restored.view().get("large")), { value: large, revision: 1 })
    assert.deepStrictEqual(plain(restored.view().get("small")), { value: bytes("x"), revision: 2 })
  })

  it.each(sample(Array.from({ length: 60 }, (_, left) => left)))(
    "a record that leaves %i bytes of its chunk is restored, and so is the next record",
    (left) => {
      // The header and the key take 39 bytes.
      const value = new Uint8Array(KvSnapshot.maxChunkBytes - 39 - left).fill(left)
      const instance = Fixture.make()
      for (const [position, key] of ["a", "b"].entries()) {
        instance.apply({ _tag: "Put", key, value }, metaAt(position))
        const chunks = Array.from(instance.snapshot())
        for (const chunk of chunks) assert.isAtMost(chunk.byteLength, KvSnapshot.maxChunkBytes)
        const restored = Fixture.make()
        restoreFrom(restored, chunks)
        assert.strictEqual(restored.view().size, position + 1)
        assert.deepStrictEqual(plain(restored.view().get(key)), { value, revision: position + 1 })
      }
    }
  )

  it.each([
    { what: "a small state", keys: 100, valueBytes: 100 },
    { what: "a state with many keys", keys: 5000, valueBytes: 10 },
    { what: "a state with many bytes", keys: 100, valueBytes: 20_000 }
  ])("a snapshot of $what does not change, however late its chunks are read", ({ keys, valueBytes }) => {
    const instance = Fixture.make()
    const write = (key: number, position: number) =>
      instance.apply(
        { _tag: "Put", key: `k${key}`, value: new Uint8Array(valueBytes).fill(position % 251) },
        metaAt(position)
      )
    for (let key = 0; key < keys; key++) write(key, key)
    const before = Array.from(instance.snapshot())
    const taken = instance.snapshot()
    for (let key = 0; key < keys; key += 2) write(key, keys + key)
    instance.apply({ _tag: "Delete", key: "k1" }, metaAt(2 * keys))
    const chunks = Array.from(taken)
    assert.isTrue(Buffer.concat(chunks).equals(Buffer.concat(before)))
    const restored = Fixture.make()
    restoreFrom(restored, chunks)
    assert.strictEqual(restored.view().get("k0")?.revision, 1)
    assert.strictEqual(restored.view().size, keys)
  })

  if (includesSlow)
    it("writes between the chunks of a snapshot do not change it, nor do writes to a machine that was restored from it", () => {
      const rng = makeRng(7)
      const keys = scaled(4000, 1000)
      let position = 0
      const write = (instance: ReturnType<typeof Fixture.make>, key: number) =>
        instance.apply(
          { _tag: "Put", key: `k${key}`, value: new Uint8Array(1000).fill(position % 251) },
          metaAt(position++)
        )
      const instance = Fixture.make()
      for (let key = 0; key < keys; key++) write(instance, key)
      const before = Buffer.concat(Array.from(instance.snapshot()))
      const taken: Array<Uint8Array> = []
      for (const chunk of instance.snapshot()) {
        taken.push(chunk)
        for (let writes = 0; writes < 2000; writes++) write(instance, rng.below(keys))
      }
      assert.isTrue(Buffer.concat(taken).equals(before))

      // As large as the pages in which a machine keeps what is written to it.
      const pageBytes = 64 * 1024
      const chunks = Array.from({ length: Math.ceil(before.byteLength / pageBytes) }, (_, at) =>
        Uint8Array.from(before.subarray(at * pageBytes, (at + 1) * pageBytes))
      )
      const restored = Fixture.make()
      restoreFrom(restored, chunks)
      for (let writes = 0; writes < 10 * keys; writes++) write(restored, writes % keys)
      assert.isTrue(Buffer.concat(chunks).equals(before))
    })

  it("copies with the same contents have the same digest, whatever their history is", () => {
    const digestOf = (copy: ReturnType<typeof Fixture.make>): number => {
      const steps = copy.digest()
      for (let step = 0; step < 10_000; step++) {
        const digest = steps()
        if (digest !== undefined) return digest
      }
      return assert.fail("it does not end")
    }
    const original = Fixture.make()
    const put = (copy: typeof original, key: number, index: number, value = `${index}`) =>
      copy.apply({ _tag: "Put", key: `key ${key}`, value: bytes(value) }, metaAt(index))
    for (let index = 1; index <= 9000; index++) put(original, (index * 7) % 5000, index)
    for (let key = 0; key < 4000; key++)
      original.apply({ _tag: "Delete", key: `key ${key}` }, metaAt(9001 + key))
    const restored = Fixture.make()
    restoreFrom(restored, original.snapshot())
    for (const copy of [original, restored])
      for (let index = 20_000; index < 23_000; index++) put(copy, index % 4500, index)

    assert.strictEqual(digestOf(original), digestOf(restored))
    const before = digestOf(original)
    const begun = original.digest()
    put(original, 1, 30_000, "another value")
    assert.notStrictEqual(digestOf(original), digestOf(restored))
    // The digest is that of the state at its beginning.
    let digest = begun()
    while (digest === undefined) digest = begun()
    assert.strictEqual(digest, before)
  })

  it("a second reading of a snapshot of many keys throws", () => {
    const instance = Fixture.make()
    for (let key = 0; key < 3000; key++) {
      const command = { _tag: "Put", key: `k${key}`, value: new Uint8Array(8) } as const
      instance.apply(command, metaAt(key))
    }
    const taken = instance.snapshot()
    assert.isNotEmpty(Array.from(taken))
    assert.throws(() => Array.from(taken), "A snapshot can be read only once")
  })

  it("a small state is encoded immediately, and a larger one chunk by chunk, so that the event loop is not blocked", () => {
    const encodeSmall = (keys: number, valueBytes: number) => {
      const store = new KvStore()
      for (let key = 0; key < keys; key++) store.put(`k${key}`, new Uint8Array(valueBytes), key + 1)
      const chunks = KvSnapshot.encodeSmall(store.current, new Uint8Array())
      if (chunks === undefined) return undefined
      const asked = Array.from(KvSnapshot.encode(store.fork(), new Uint8Array()))
      assert.isTrue(Buffer.concat(chunks).equals(Buffer.concat(asked)))
      return chunks.length
    }
    assert.strictEqual(encodeSmall(0, 0), 1)
    assert.deepStrictEqual([encodeSmall(2048, 256), encodeSmall(2049, 256)], [3, undefined])
    // The header and the key of a record take 40 bytes.
    assert.deepStrictEqual([encodeSmall(8, 128 * 1024 - 40), encodeSmall(8, 128 * 1024 - 39)], [5, undefined])
  })

  describe("a snapshot with the keys a and b", () => {
    // The header and the preamble take 48 bytes, a record 39, and a key 3.
    const [secondRecord, firstKey] = [48 + 39, 48 + 2 * 39]
    const whole = () => {
      const original = Fixture.make()
      for (const [at, key] of ["a", "b"].entries())
        original.apply({ _tag: "Put", key, value: bytes("") }, metaAt(at))
      return Buffer.concat(Array.from(original.snapshot()))
    }
    const assertRefused = (chunks: ReadonlyArray<Uint8Array>, reason: RegExp) =>
      assert.throws(() => restoreFrom(Fixture.make(), chunks), Schema.SchemaError, reason)

    it("is refused if a key has two records", () => {
      assertRefused([whole().copyWithin(secondRecord, 48, secondRecord)], /the key "[ab]" has two records/)
    })

    it.each([1.5, -1, NaN])("is refused if its header announces %d keys", (size) => {
      const snapshot = whole()
      snapshot.writeDoubleLE(size)
      assertRefused([snapshot], /invalid number of keys/)
    })

    it("is restored with empty chunks between its parts and at its end, and keeps none of them", () => {
      const [snapshot, reading] = [whole(), new KvSnapshot.Decoder()]
      const empty = new Uint8Array()
      for (const chunk of [snapshot.subarray(0, 40), empty, snapshot.subarray(40), empty]) reading.add(chunk)
      const { current } = reading.finish()
      assert.strictEqual(current.size, 2)
      for (const { bytes } of current.index.keptPages) assert.isAbove(bytes.byteLength, 0)
    })

    it("is refused if a third key follows", () => {
      assertRefused([Buffer.concat([whole(), Uint8Array.of(1, 0), bytes("c")])], /the key "c" has no record/)
    })

    it("is refused if a key is larger than a leaf of the key order", () => {
      const snapshot = Buffer.concat([whole(), new Uint8Array(20_000)])
      snapshot.writeUInt16LE(20_000, firstKey)
      assertRefused([snapshot], /this one is 20000/)
    })
  })

  it("a snapshot that is truncated or has additional bytes is refused, and the state does not change", () => {
    const original = Fixture.make()
    original.apply({ _tag: "Put", key: "a", value: bytes("value") }, metaAt(0))
    const whole = Array.from(original.snapshot())[0]!
    const instance = Fixture.make()
    instance.apply({ _tag: "Put", key: "own", value: bytes("mine") }, metaAt(0))
    for (let length = 0; length < whole.byteLength; length++) {
      assert.throws(() => restoreFrom(instance, [whole.subarray(0, length)]), Schema.SchemaError)
    }
    assert.throws(() => restoreFrom(instance, [whole, whole]), Schema.SchemaError)
    const thrice = Buffer.concat([whole, whole, whole])
    for (let cut = 0; cut < thrice.byteLength; cut++) {
      const chunks = [thrice.subarray(0, cut), thrice.subarray(cut)]
      assert.throws(() => restoreFrom(instance, chunks), Schema.SchemaError)
    }
    assert.strictEqual(instance.view().get("own")?.revision, 1)
    assert.strictEqual(instance.view().size, 1)
  })
})
