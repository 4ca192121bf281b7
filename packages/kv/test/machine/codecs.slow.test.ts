/** The binary form of commands and replies, invalid bytes, and the limits of keys. */
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { sample, scaled } from "../../../../tools/vitest/Scale.ts"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import * as KeyCodecs from "../../src/internal/machine/KeyCodecs.ts"
import * as KvKey from "../../src/internal/store/KvKey.ts"
import * as Commands from "../support/Commands.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import * as Key from "../../src/Key.ts"

const { command: codec } = Fixture.machine
const encode = (command: KvCommand) => codec.encode(command)
const bytes = (text: string) => new TextEncoder().encode(text)

describe("the codecs", () => {
  it.prop("every command is the same after encoding and decoding", [Commands.command], ([command]) => {
    assert.deepStrictEqual(codec.decode(encode(command)), command)
  })

  it.prop(
    "random bytes give a command or a SchemaError",
    [Schema.Array(Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 255 })))],
    ([noise]) => {
      for (const { decode } of [KeyCodecs.put, KeyCodecs.revision]) {
        try {
          decode(Uint8Array.from(noise))
        } catch (error) {
          assert.instanceOf(error, Schema.SchemaError)
        }
      }
    }
  )

  it("an invalid revision or lease cannot be decoded, so a node keeps its command out of the log", () => {
    const value = new Uint8Array()
    for (const revision of [0, -1, 1.5, Number.NaN, 2 ** 53]) {
      const condition = { _tag: "IfMatch", revision } as const
      for (const command of [
        { _tag: "Put", key: "a", value, condition },
        { _tag: "Put", key: "a", value, lease: 0n },
        { _tag: "Delete", key: "a", condition }
      ] as const)
        assert.throws(() => Fixture.machine.command.decode(encode(command)), Schema.SchemaError)
    }
  })

  it.prop("a command that is truncated in its key is refused", [Commands.write], ([{ key }]) => {
    const command = { key, value: new Uint8Array(1) }
    const encoded = KeyCodecs.put.encode(command)
    const keyEnd = 11 + Key.toBytes(command.key).byteLength
    for (let length = 0; length < keyEnd; length++) {
      assert.throws(() => KeyCodecs.put.decode(encoded.subarray(0, length)), Schema.SchemaError)
    }
  })

  it("a command takes no more than the stated overhead beyond its value", () => {
    const key = "k".repeat(KvKey.maxKeyBytes)
    const longestCaller = { "~caller": { kind: "client" as const, id: "n".repeat(272) } }
    const encoded = encode({
      _tag: "Put",
      key,
      value: new Uint8Array(100),
      condition: { _tag: "IfMatch", revision: Number.MAX_SAFE_INTEGER },
      lease: 2n ** 63n - 1n,
      ...longestCaller
    })
    assert.strictEqual(encoded.byteLength, 100 + KeyCodecs.maxOverheadBytes)
  })

  it("a decoded value is a view, not a copy", () => {
    const encoded = encode({ _tag: "Put", key: "a", value: bytes("view") })
    const decoded = codec.decode(encoded) as KvCommand
    assert.isTrue(decoded._tag === "Put" && decoded.value.buffer === encoded.buffer)
  })
})

/**
 * Texts of about the maximum length of a key, with different characters near the end, in both string
 * representations of V8.
 */
const longTexts = function* () {
  const characters = ["a", "é", "ж", "漢", "\u{1F511}"]
  for (const [first, last] of characters.flatMap((one) => characters.map((other) => [one, other] as const))) {
    for (let size = KvKey.maxKeyBytes - 5; size <= KvKey.maxKeyBytes + 5; size++) {
      for (let between = 0; between < 5; between++) {
        const left = size - between - bytes(last).byteLength
        const text = first.repeat(Math.floor(left / bytes(first).byteLength)) + "a".repeat(between) + last
        yield text
        yield Buffer.from(text).toString()
      }
    }
  }
}

describe("keys", () => {
  it("of up to 4096 bytes are valid everywhere, whatever their last character is", () => {
    let keys = 0
    const isAtLimit = (key: string) => [4096, 4097].includes(Buffer.byteLength(key))
    for (const key of sample(Array.from(longTexts()), isAtLimit)) {
      const size = Buffer.byteLength(key)
      assert.strictEqual(KvKey.validate(key) === undefined, size <= 4096, `${size} bytes, ${key.slice(-6)}`)
      if (size > 4096) continue
      keys++
      const command = { _tag: "Put", key, value: bytes("x") } as const
      const instance = Fixture.make()
      const decoded = codec.decode(encode(command)) as KvCommand
      instance.apply(decoded, metaAt(0))
      const chunks = Array.from(instance.snapshot())
      assert.isTrue(Buffer.concat(chunks).includes(key), "all of the key is kept")
      const restored = Fixture.make()
      restoreFrom(restored, chunks)
      for (const { view } of [instance, restored]) assert.strictEqual(view().get(key)?.revision, 1)
    }
    assert.isAbove(keys, scaled(1000))
  })

  it.each(["a", "a/b", "../a", " ", "\n", "\uFEFFbom", "ключ", "k".repeat(4096), "é".repeat(2048)])(
    "%j is valid",
    (key) => {
      assert.isUndefined(KvKey.validate(key))
      const command = { _tag: "Delete", key } as const
      assert.deepStrictEqual(codec.decode(encode(command)), command)
    }
  )

  it.each(["", "\udcc3\udca9", "\uD800", "k".repeat(4097), "é".repeat(2049), "x".repeat(4095) + "é"])(
    "%j is invalid",
    (key) => {
      assert.isString(KvKey.validate(key))
      assert.throws(() => encode({ _tag: "Delete", key }), Schema.SchemaError)
    }
  )
})
