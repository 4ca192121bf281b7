/**
 * Tests the hand-written codecs of the query `Get` and its answer, and the `ByteSlab` from which the codecs
 * allocate.
 *
 * A _slab_ is a large buffer that is handed out in small parts, which is faster than allocating each of them.
 * Its risks are that two parts overlap, and that a small part keeps a large buffer in memory.
 */
import { ByteSlab } from "@effect-raft/core/internal/util/ByteSlab"
import * as KeyCodecs from "../../src/internal/machine/KeyCodecs.ts"
import { Entry, Key } from "../../src/internal/store/Entry.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { newEntry } from "../support/Records.ts"
import type { Put } from "../../src/internal/machine/KeyCommand.ts"

describe("the codecs of Get", () => {
  it.prop("a query is the same after encoding and decoding", [Schema.Struct({ key: Key })], ([query]) => {
    assert.deepStrictEqual(KeyCodecs.get.decode(KeyCodecs.get.encode(query)), query)
  })

  it.prop("an answer is the same after encoding and decoding", [Schema.NullOr(Entry)], ([answer]) => {
    assert.deepStrictEqual(KeyCodecs.entry.decode(KeyCodecs.entry.encode(answer)), answer)
  })

  it.prop(
    "random bytes either throw a SchemaError, or decode to something that encodes to the same bytes",
    [Schema.Uint8Array],
    ([bytes]) => {
      for (const { decode, encode } of [KeyCodecs.get, KeyCodecs.entry] as const) {
        let decoded: unknown
        try {
          decoded = decode(bytes)
        } catch (error) {
          assert.isTrue(Schema.isSchemaError(error), String(error))
          continue
        }
        assert.deepStrictEqual(Array.from(encode(decoded as never)), Array.from(bytes))
      }
    }
  )

  describe("decoded values", () => {
    /** The size of the slab for decoded values. A value of more than an eighth of it gets its own buffer. */
    const valueSlabBytes = 8 * 1024
    const lengths = [0, 3, 64, 256, 1024, 1025, 9000]
    /** Each value is filled with a byte of its own, so that the values can be told apart. */
    const originalValue = (index: number) => new Uint8Array(lengths[index]!).fill(index + 1)

    /**
     * Decodes one answer for each of `lengths` from the same large buffer, as from a connection's receive
     * buffer, and overwrites that buffer afterwards. Returns the decoded values.
     */
    const decodeFromReusedBuffer = () => {
      const receiveBuffer = new Uint8Array(256 * 1024)
      const values = lengths.map((_, index) => {
        const revision = index + 1
        const encoded = KeyCodecs.entry.encode(newEntry("key", originalValue(index), revision))
        receiveBuffer.set(encoded)
        const decoded = KeyCodecs.entry.decode(receiveBuffer.subarray(0, encoded.byteLength))
        return decoded?.value ?? assert.fail("no entry")
      })
      receiveBuffer.fill(0xff)
      return values
    }

    it("a value keeps at most 8 KiB in memory, or its own size if that is larger", () => {
      for (const value of decodeFromReusedBuffer())
        assert.isAtMost(value.buffer.byteLength, Math.max(valueSlabBytes, value.byteLength))
    })

    it("a value does not change when the receive buffer or another value is overwritten", () => {
      const values = decodeFromReusedBuffer()
      const originals = lengths.map((_, index) => originalValue(index))
      assert.deepStrictEqual(values, originals)
      for (const [index, value] of values.entries()) {
        value.fill(0xee)
        assert.deepStrictEqual(values.toSpliced(index, 1), originals.toSpliced(index, 1))
        value.set(originals[index]!)
      }
      assert.deepStrictEqual(values, originals)
    })
  })
})

// Multiplying by a prime scatters the sizes in these tests. They lie on both sides of 8 KiB, above which a
// part gets a buffer of its own.
describe("the slab", () => {
  it("returns parts of any size that do not overlap", () => {
    const slab = new ByteSlab()
    const parts = Array.from({ length: 500 }, (_, index) => ({
      part: slab.take((index * 7919) % 12_000),
      marker: index % 251
    }))
    for (const { marker, part } of parts) part.fill(marker)
    for (const { marker, part } of parts) assert.isTrue(part.every((byte) => byte === marker))
  })

  it("does not change encoded commands when others are encoded", () => {
    const put = (index: number): Put => ({
      key: `k${index}`,
      value: new Uint8Array((index * 977) % 9000).fill(index),
      ...(index % 2 === 0 ? {} : { condition: { _tag: "IfMatch", revision: index } })
    })
    const encoded = Array.from({ length: 200 }, (_, index) => KeyCodecs.put.encode(put(index)))
    for (const [index, bytes] of encoded.entries())
      assert.deepStrictEqual(KeyCodecs.put.decode(bytes), put(index))
  })
})
