import { assert, describe, it } from "@effect/vitest"
import { ByteSlab } from "../../src/internal/util/ByteSlab.ts"

const slab = new ByteSlab()
const largeBytes = 32 * 1024

const prepend = (header: string, body: Uint8Array): Uint8Array => {
  const bytes = slab.prepend(header.length, body)
  bytes.set(Buffer.from(header))
  return bytes
}
const makeBody = (bytes = largeBytes) => slab.takeWithHeadroom(bytes).fill(".".charCodeAt(0))
const toText = (bytes: Uint8Array) => Buffer.from(bytes).toString()

describe("a header in front of a body", () => {
  it("needs no copy of a large body, and neither does a second header", () => {
    const body = makeBody()
    const bytes = prepend("outer", prepend("inner", body))
    assert.strictEqual(bytes.buffer, body.buffer)
    assert.strictEqual(toText(bytes), `outerinner${".".repeat(largeBytes)}`)
  })

  it.each([10, largeBytes])(
    "of %i bytes stays as it is when a retry gives the body another header",
    (bytes) => {
      const body = makeBody(bytes)
      const attempts = [prepend("first", body), prepend("second", body)]
      assert.deepStrictEqual(attempts.map(toText), [`first${toText(body)}`, `second${toText(body)}`])
    }
  )

  it.each([255, 256, 257])("may have %i bytes, which is about the size of the headroom", (bytes) => {
    const header = "h".repeat(bytes)
    assert.strictEqual(
      toText(prepend("o", prepend(header, makeBody()))),
      `o${header}${".".repeat(largeBytes)}`
    )
  })

  it("leaves the buffer of somebody else's array alone", () => {
    const buffer = new Uint8Array(2 * largeBytes)
    const bytes = prepend("header", buffer.subarray(largeBytes))
    assert.notStrictEqual(bytes.buffer, buffer.buffer)
    assert.isTrue(buffer.every((byte) => byte === 0))
  })
})
