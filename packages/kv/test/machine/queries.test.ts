/** The codecs of queries and answers, and the slab from which their bytes are allocated. */
import { ByteSlab } from "@effect-raft/core/internal/util/ByteSlab"
import * as KeyCodecs from "../../src/internal/machine/KeyCodecs.ts"
import { Entry, Key } from "../../src/internal/store/Entry.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { created } from "../support/Records.ts"
import type { Put } from "../../src/internal/machine/KeyCommand.ts"

describe("the codec of queries", () => {
  it.prop("decodes encoded queries", [Schema.Struct({ key: Key })], ([query]) => {
    assert.deepStrictEqual(KeyCodecs.get.decode(KeyCodecs.get.encode(query)), query)
  })

  it.prop("decodes encoded answers", [Schema.NullOr(Entry)], ([answer]) => {
    assert.deepStrictEqual(KeyCodecs.entry.decode(KeyCodecs.entry.encode(answer)), answer)
  })

  it.prop("refuses invalid bytes", [Schema.Uint8Array], ([bytes]) => {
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
  })

  it("returns a value that the caller may change, and that keeps at most a few kilobytes in memory", () => {
    const frame = new Uint8Array(256 * 1024)
    const lengths = [0, 3, 64, 256, 1024, 1025, 9000]
    const values = lengths.map((length, revision) => {
      const answer = created("key", new Uint8Array(length).fill(revision + 1), revision + 1)
      const encoded = KeyCodecs.entry.encode(answer)
      frame.set(encoded)
      const decoded = KeyCodecs.entry.decode(frame.subarray(0, encoded.byteLength))
      return decoded !== null && "value" in decoded ? decoded.value : assert.fail("no entry")
    })
    frame.fill(0xff)
    for (const value of values) {
      assert.isAtMost(value.buffer.byteLength, Math.max(8 * 1024, value.byteLength))
      const before = values.map((other) => (other === value ? undefined : Array.from(other)))
      const mine = Array.from(value)
      value.fill(0xee)
      assert.deepStrictEqual(
        values.map((other) => (other === value ? undefined : Array.from(other))),
        before
      )
      value.set(mine)
    }
    assert.deepStrictEqual(
      values.map((value, at) => [value.byteLength, value.every((byte) => byte === at + 1)]),
      lengths.map((length) => [length, true])
    )
  })
})

describe("the slab", () => {
  it("returns chunks of any size that do not overlap", () => {
    const slab = new ByteSlab()
    const chunks = Array.from({ length: 500 }, (_, i) => ({
      chunk: slab.take((i * 7919) % 12_000),
      byte: i % 251
    }))
    for (const { byte, chunk } of chunks) chunk.fill(byte)
    for (const { byte, chunk } of chunks) assert.isTrue(chunk.every((found) => found === byte))
  })

  it("does not change encoded commands when others are encoded", () => {
    const put = (i: number): Put => ({
      key: `k${i}`,
      value: new Uint8Array((i * 977) % 9000).fill(i),
      ...(i % 2 === 0 ? {} : { condition: { _tag: "IfMatch", revision: i } })
    })
    const encoded = Array.from({ length: 200 }, (_, i) => KeyCodecs.put.encode(put(i)))
    for (const [i, bytes] of encoded.entries()) assert.deepStrictEqual(KeyCodecs.put.decode(bytes), put(i))
  })
})
