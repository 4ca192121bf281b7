/**
 * Tests the functions with which the store's codecs read and write a float64 without creating a `DataView`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as RecordFormat from "../../src/internal/store/RecordFormat.ts"

describe("RecordFormat", () => {
  it("writes and reads numbers like a little-endian DataView, at aligned and unaligned offsets", () => {
    // The buffer does not start as zeros, so that a byte that `write` skips gives a wrong number.
    const bytes = new Uint8Array(24).fill(0xee)
    const view = new DataView(bytes.buffer)
    for (const { offset, value } of [
      { offset: 0, value: 1 },
      { offset: 1, value: Number.MAX_SAFE_INTEGER },
      { offset: 7, value: -0.5 },
      { offset: 13, value: Number.POSITIVE_INFINITY },
      { offset: 16, value: Number.MIN_VALUE }
    ]) {
      RecordFormat.write(bytes, offset, value)
      assert.strictEqual(view.getFloat64(offset, true), value)
      assert.strictEqual(RecordFormat.read(bytes, offset), value)
    }
  })
})
