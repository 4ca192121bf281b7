/**
 * The layout of records in sectors. It does not depend on the portions in which it is written, and a large
 * batch needs no more memory than a small one.
 */
import * as SectorFormat from "../../src/internal/log/SectorFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { fileOf } from "../support/Stores.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const { endOf, offsetOf, sectorBytes, sectorOf } = SectorFormat

const stamp = 0x12345678
const portionBytes = 512 * 1024

/** Bytes that differ from their neighbours. */
const record = (bytes: number) => new Uint8Array(bytes).map((_, at) => (at * 31) % 251)

/** Lays out these parts in an empty file. Returns the file, and the sizes and buffers of the portions. */
const write = (layOut: SectorFormat.Layout, parts: ReadonlyArray<Uint8Array>, position: number) => {
  const sizes: Array<number> = []
  const buffers = new Set<ArrayBufferLike>()
  const end = position + parts.reduce((total, part) => total + part.byteLength, 0)
  const file = new Uint8Array((sectorOf(end - 1) + 1) * sectorBytes)
  let expected = offsetOf(position)
  for (const { bytes, offset } of layOut(parts, position, stamp)) {
    assert.strictEqual(offset, expected)
    file.set(bytes, offset)
    expected += bytes.byteLength
    sizes.push(bytes.byteLength)
    buffers.add(bytes.buffer)
    // A portion is valid only until the next one is requested.
    bytes.fill(0xee)
  }
  assert.strictEqual(expected, file.byteLength)
  return { buffers, end, file, sizes }
}

const read = (file: Uint8Array) =>
  Effect.runSync(SectorFormat.read(fileOf(file), { bytes: file.byteLength, stamp }))

describe("SectorFormat", () => {
  it("writes the same layout in one portion and in many, and reads it in one chunk and in many", () => {
    const layOut = SectorFormat.makeLayout()
    for (const bytes of [1, 507, 508, 509, 70_000, 520_000, 524_288, 530_000, 1_100_003]) {
      const whole = record(bytes)
      for (const position of [sectorBytes, sectorBytes + 1, endOf(3) - 1, endOf(3), endOf(3) + 200]) {
        const parts = [
          whole.subarray(0, bytes >> 1),
          whole.subarray(bytes >> 1, bytes - 1),
          whole.subarray(bytes - 1)
        ]
        const { end, file, sizes } = write(layOut, parts, position)
        const name = `${bytes} bytes at ${position}, in portions of ${sizes.join(", ")}`
        assert.isTrue(
          sizes.every((size) => size <= portionBytes),
          name
        )
        // A batch with several portions has no small ones.
        assert.isTrue(
          sizes.length === 1 || sizes.every((size) => size > portionBytes / 2 - sectorBytes),
          name
        )
        const { records, stamps } = read(file)
        assert.isTrue(Buffer.from(records.subarray(position, end)).equals(whole), name)
        assert.isTrue(
          stamps.subarray(sectorOf(position)).every((found) => found === stamp),
          name
        )
      }
    }
  })

  it("reads only a little after the end of the written sectors", () => {
    const whole = record(5000)
    const { end, file } = write(SectorFormat.makeLayout(), [whole], sectorBytes)
    const previous = new Uint8Array(3 * portionBytes).fill(0x77)
    previous.set(file)
    const { records, stamps } = read(previous)
    assert.deepStrictEqual(records.subarray(sectorBytes, end), whole)
    assert.strictEqual(stamps.lastIndexOf(stamp), file.byteLength / sectorBytes - 1)
    // The next sector is always read, because a torn write may have left data in it.
    assert.strictEqual(records[endOf(file.byteLength / sectorBytes - 1)], 0x77)
    // The next chunk is read as well, but none after it.
    assert.strictEqual(records[endOf((2 * portionBytes) / sectorBytes - 1) - 1], 0x77)
    assert.strictEqual(records.at(-1), 0)
  })

  if (includesSlow)
    it("uses the same memory for all batches", () => {
      const layOut = SectorFormat.makeLayout()
      const used = new Set<ArrayBufferLike>()
      for (let round = 0; round < 5; round++) {
        for (const buffer of write(layOut, [record(2_000_000 + round * 100_000)], sectorBytes).buffers)
          used.add(buffer)
      }
      assert.strictEqual(used.size, 1)
    })
})
