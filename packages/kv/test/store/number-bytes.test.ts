import { assert, describe, it } from "@effect/vitest"
import * as RecordFormat from "../../src/internal/store/RecordFormat.ts"

describe("RecordFormat", () => {
  it("writes and reads numbers like a little-endian DataView, at any offset", () => {
    const bytes = new Uint8Array(24).fill(0xee)
    const view = new DataView(bytes.buffer)
    for (const [at, value] of [
      [0, 1],
      [1, 2 ** 53 - 1],
      [7, -0.5],
      [13, Number.POSITIVE_INFINITY],
      [16, Number.MIN_VALUE]
    ] as const) {
      RecordFormat.write(bytes, at, value)
      assert.strictEqual(view.getFloat64(at, true), value)
      assert.strictEqual(RecordFormat.read(bytes, at), value)
    }
  })
})
