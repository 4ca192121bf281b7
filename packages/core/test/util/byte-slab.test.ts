/**
 * Tests `ByteSlab.prepend`, with which each layer that wraps a command puts its header in front of it. A
 * large body is allocated with _headroom_, unused bytes in front of it, so that a header can be written there
 * without copying the body. When the headroom is used up or taken, `prepend` must make a copy instead.
 */
import { assert, describe, it } from "@effect/vitest"
import { ByteSlab } from "../../src/internal/util/ByteSlab.ts"

const slab = new ByteSlab()

/** By default, only an array of more than 8 KiB counts as large, and gets headroom. */
const largeBytes = 32 * 1024
const smallBytes = 10

/** The size of the headroom, as in `ByteSlab.ts`. */
const headroomBytes = 256

/** Returns `header` followed by `body`. */
const prepend = (header: string, body: Uint8Array): Uint8Array => {
  const bytes = slab.prepend(header.length, body)
  bytes.set(Buffer.from(header))
  return bytes
}

/** A body that consists of dots. */
const makeBody = (bytes: number) => slab.takeWithHeadroom(bytes).fill(".".charCodeAt(0))
const largeBodyText = ".".repeat(largeBytes)

const toText = (bytes: Uint8Array) => Buffer.from(bytes).toString()

describe("ByteSlab.prepend", () => {
  it("puts two nested headers in front of a large body without copying it", () => {
    const body = makeBody(largeBytes)
    const bytes = prepend("outer", prepend("inner", body))
    assert.strictEqual(bytes.buffer, body.buffer)
    assert.strictEqual(toText(bytes), `outerinner${largeBodyText}`)
  })

  it.each([smallBytes, largeBytes])(
    "does not overwrite the first header when a retry gives a body of %i bytes another one",
    (bodyBytes) => {
      const body = makeBody(bodyBytes)
      const attempts = [prepend("first", body), prepend("second", body)]
      assert.deepStrictEqual(attempts.map(toText), [`first${toText(body)}`, `second${toText(body)}`])
    }
  )

  // Together with the outer header of one byte, these just fit, just don't fit, and don't fit even alone.
  it.each([headroomBytes - 1, headroomBytes, headroomBytes + 1])(
    "keeps all bytes when an inner header of %i bytes and an outer one use up the headroom",
    (innerBytes) => {
      const inner = "h".repeat(innerBytes)
      const bytes = prepend("o", prepend(inner, makeBody(largeBytes)))
      assert.strictEqual(toText(bytes), `o${inner}${largeBodyText}`)
    }
  )

  it("copies a body that the slab has not allocated, and does not write in front of it", () => {
    // The body is the second half of this array. The first half looks like headroom, but may be in use.
    const callersArray = new Uint8Array(2 * largeBytes)
    const bytes = prepend("header", callersArray.subarray(largeBytes))
    assert.notStrictEqual(bytes.buffer, callersArray.buffer)
    assert.isTrue(callersArray.every((byte) => byte === 0))
  })
})
