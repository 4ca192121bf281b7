/**
 * A snapshot has one _section_ for each state machine. These tests join sections into the bytes of a
 * snapshot, and check that `Sections.Splitter` finds them again, however the bytes are cut into chunks.
 */
import { assert, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Sections from "../../../src/internal/machines/model/Sections.ts"

/** Each section is a list of the chunks in which it is written, and each chunk is a list of bytes. */
const sections = [
  // An empty chunk must not be taken for the end of its section.
  [[1, 2], [], [3]],
  // An empty section.
  [],
  // A chunk whose length does not fit into one byte.
  [Array.from({ length: 300 }, (_, index) => index % 256)],
  // The last section is written without length prefixes, so it takes just its three bytes.
  [[7], [8, 9]]
]
const encodedSections = sections.map((chunks) => chunks.map((chunk) => Uint8Array.from(chunk)))
const snapshot = Bytes.concat(Array.from(Sections.join(encodedSections)))
const lastSectionOffset = snapshot.byteLength - 3

/**
 * Feeds `bytes` to a splitter in chunks of `chunkSize`. `found` has the bytes that it reports for each
 * section.
 */
const split = (bytes: Uint8Array, chunkSize: number) => {
  const found = sections.map((): Array<number> => [])
  const splitter = new Sections.Splitter(sections.length, (index, part) => found[index]!.push(...part))
  for (let offset = 0; offset < bytes.byteLength; offset += chunkSize)
    splitter.add(bytes.subarray(offset, offset + chunkSize))
  return { found, splitter }
}

// The small sizes cut through the length prefixes of four bytes, and the largest holds the whole snapshot.
it.each([1, 2, 3, 5, 64, 1000])("the sections of a snapshot are found in chunks of %i bytes", (chunkSize) => {
  const { found, splitter } = split(snapshot, chunkSize)
  const expected = sections.map((chunks) => chunks.flat())
  assert.deepEqual(found, expected)
  assert.strictEqual(splitter.lastOffset, lastSectionOffset)
})

it("a snapshot that ends before its last section is rejected, wherever it ends", () => {
  for (let length = 0; length < lastSectionOffset; length++)
    assert.throws(() => split(snapshot.subarray(0, length), 7).splitter.finish(), /ends in section/)
})
