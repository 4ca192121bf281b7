/**
 * Tests the binary form of the store's commands, and which keys are valid. No node is involved.
 *
 * `codec` is the codec of whole commands, as they are in the log. `KeyCodecs` has the hand-written codecs for
 * the payload of a put and for its reply, and describes their layout.
 */
import * as Caller from "@effect-raft/core/Caller"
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

// The layout of a put's payload: a header, then the lease if there is one, then the key and the value.
const putHeaderBytes = 11
const leaseBytes = 8

describe("the codecs", () => {
  it.prop("every command is the same after encoding and decoding", [Commands.command], ([command]) => {
    assert.deepStrictEqual(codec.decode(encode(command)), command)
  })

  it.prop(
    "decoding random bytes as a put or as its reply throws nothing but a SchemaError",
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

  // A node decodes a command before it proposes it, so what the codec refuses stays out of the log.
  it("a command with an invalid revision is refused by the codec", () => {
    const value = new Uint8Array()
    for (const revision of [0, -1, 1.5, Number.NaN, 2 ** 53]) {
      const condition = { _tag: "IfMatch", revision } as const
      for (const command of [
        { _tag: "Put", key: "a", value, condition },
        { _tag: "Delete", key: "a", condition }
      ] as const)
        assert.throws(() => codec.decode(encode(command)), Schema.SchemaError)
    }
  })

  it("a put with the invalid lease id 0 can be neither encoded nor decoded", () => {
    const put = { key: "a", value: new Uint8Array() }
    assert.throws(() => encode({ _tag: "Put", ...put, lease: 0n }), Schema.SchemaError)

    const payload = KeyCodecs.put.encode({ ...put, lease: 1n })
    payload.fill(0, putHeaderBytes, putHeaderBytes + leaseBytes)
    assert.throws(() => KeyCodecs.put.decode(payload), Schema.SchemaError, /invalid lease id 0/)
  })

  it.prop("a put that is cut off before the end of its key is refused", [Commands.write], ([{ key }]) => {
    const command = { key, value: new Uint8Array(1) }
    const encoded = KeyCodecs.put.encode(command)
    const keyEnd = putHeaderBytes + Key.toBytes(command.key).byteLength
    for (let length = 0; length < keyEnd; length++) {
      assert.throws(() => KeyCodecs.put.decode(encoded.subarray(0, length)), Schema.SchemaError)
    }
  })

  it("a put with the longest key and caller, and all options, takes maxOverheadBytes besides its value", () => {
    const key = "k".repeat(KvKey.maxKeyBytes)
    // A command names its caller in the field `~caller`.
    const longestCaller = { "~caller": { kind: "client" as const, id: "n".repeat(Caller.maxIdBytes) } }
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

/** Characters of 1, 2, 2, 3 and 4 bytes in UTF-8. V8 stores the first two in one byte each. */
const characters = ["a", "é", "ж", "漢", "\u{1F511}"]

/**
 * Yields texts whose size is close to the limit for keys, on either side of it. They show whether an encoder
 * loses a last character that only just fits, as Node's `encodeInto` can (see `capacityBytes` in
 * `KvKey.ts`).
 *
 * Each text repeats the character `filler`, continues with up to four ASCII characters that shift the
 * alignment, and ends with the character `last`.
 */
const textsNearKeyLimit = function* () {
  for (const filler of characters) {
    for (const last of characters) {
      for (let size = KvKey.maxKeyBytes - 5; size <= KvKey.maxKeyBytes + 5; size++) {
        for (let padding = 0; padding < 5; padding++) {
          const fillerBytes = size - padding - bytes(last).byteLength
          const fillerCount = Math.floor(fillerBytes / bytes(filler).byteLength)
          const text = filler.repeat(fillerCount) + "a".repeat(padding) + last
          // V8 represents a concatenated string differently from a decoded one, so yield both.
          yield text
          yield Buffer.from(text).toString()
        }
      }
    }
  }
}

describe("keys", () => {
  it("a key of up to 4096 bytes survives the codec and a snapshot, and a longer one is invalid", () => {
    let validKeys = 0
    const isAtLimit = (key: string) => [4096, 4097].includes(Buffer.byteLength(key))
    // A small `TEST_SCALE` skips some texts, but never those at the limit.
    for (const key of sample(Array.from(textsNearKeyLimit()), isAtLimit)) {
      const size = Buffer.byteLength(key)
      assert.strictEqual(KvKey.validate(key) === undefined, size <= 4096, `${size} bytes, ${key.slice(-6)}`)
      if (size > 4096) continue
      validKeys++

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
    assert.isAbove(validKeys, scaled(1000))
  })

  it.each(["a", "a/b", "../a", " ", "\n", "\uFEFFbom", "ключ", "k".repeat(4096), "é".repeat(2048)])(
    "%j is valid, and survives the codec",
    (key) => {
      assert.isUndefined(KvKey.validate(key))
      const command = { _tag: "Delete", key } as const
      assert.deepStrictEqual(codec.decode(encode(command)), command)
    }
  )

  // A lone surrogate from U+DC80 to U+DCFF stands for a byte that is not UTF-8. The second key is invalid
  // because its two bytes are the UTF-8 of "é", and each key has only one spelling. The third stands for no
  // byte at all.
  it.each(["", "\udcc3\udca9", "\uD800", "k".repeat(4097), "é".repeat(2049), "x".repeat(4095) + "é"])(
    "%j is invalid, and cannot be encoded",
    (key) => {
      assert.isString(KvKey.validate(key))
      assert.throws(() => encode({ _tag: "Delete", key }), Schema.SchemaError)
    }
  )
})
