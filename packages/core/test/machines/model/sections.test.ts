import { assert, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Sections from "../../../src/internal/machines/model/Sections.ts"

const sections = [[[1, 2], [], [3]], [], [Array.from({ length: 300 }, (_, at) => at % 256)], [[7], [8, 9]]]
const bytes = Bytes.concat(
  Array.from(Sections.join(sections.map((chunks) => chunks.map((chunk) => Uint8Array.from(chunk)))))
)

const split = (whole: Uint8Array, size: number) => {
  const found = sections.map((): Array<number> => [])
  const splitter = new Sections.Splitter(sections.length, (position, part) => found[position]!.push(...part))
  for (let at = 0; at < whole.byteLength; at += size) splitter.add(whole.subarray(at, at + size))
  return { found, splitter }
}

it.each([1, 2, 3, 5, 64, 1000])("the sections of a snapshot are found in chunks of %i bytes", (size) => {
  const { found, splitter } = split(bytes, size)
  assert.deepEqual(
    found,
    sections.map((chunks) => chunks.flat())
  )
  assert.strictEqual(splitter.lastOffset, bytes.byteLength - 3)
})

it("a snapshot that ends before its last section is rejected, wherever it ends", () => {
  for (let length = 0; length < bytes.byteLength - 3; length++)
    assert.throws(() => split(bytes.subarray(0, length), 7).splitter.finish(), /ends in section/)
})
