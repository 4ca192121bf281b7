/**
 * Tests `SectorFormat`, which lays out the log's records in the sectors of a file, and reads them back. The
 * files are byte arrays, and the records are arbitrary bytes.
 *
 * Sector 0 is the file's header. Each other sector holds 508 bytes of records and a _stamp_ of four bytes,
 * which shows that it has been written. An _offset_ counts all bytes of the file, and a _logical offset_
 * leaves out the stamps. `endOf(sector)` is the logical offset just after a sector. To limit the use of
 * memory, a large batch is written in _portions_, and a file is read in _chunks_.
 */
import * as SectorFormat from "../../src/internal/log/SectorFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { fileOf } from "../support/Stores.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const { endOf, offsetOf, sectorBytes, sectorOf } = SectorFormat

/** An arbitrary stamp. */
const stamp = 0x12345678

/** These two repeat private constants of `SectorFormat`. */
const maxPortionBytes = 512 * 1024
const maxChunkBytes = 512 * 1024

/** A record in which each byte differs from its neighbours, so that a shifted byte is noticed. */
const makeRecord = (sizeBytes: number) => new Uint8Array(sizeBytes).map((_, at) => (at * 31) % 251)

/**
 * Lays out these parts of a batch from `logicalOffset` on, in an empty file. Asserts that the portions follow
 * each other without a gap, up to the end of the last sector. Returns the file, the logical offset after the
 * batch, and the sizes and buffers of the portions.
 */
const write = (layOut: SectorFormat.Layout, parts: ReadonlyArray<Uint8Array>, logicalOffset: number) => {
  const portionSizes: Array<number> = []
  const buffers = new Set<ArrayBufferLike>()
  const end = logicalOffset + parts.reduce((total, part) => total + part.byteLength, 0)
  const file = new Uint8Array((sectorOf(end - 1) + 1) * sectorBytes)
  let nextOffset = offsetOf(logicalOffset)
  for (const { bytes, offset } of layOut(parts, logicalOffset, stamp)) {
    assert.strictEqual(offset, nextOffset)
    file.set(bytes, offset)
    nextOffset += bytes.byteLength
    portionSizes.push(bytes.byteLength)
    buffers.add(bytes.buffer)
    // The portions share a buffer. Fill it with junk, so that no later portion can rely on its contents.
    bytes.fill(0xee)
  }
  assert.strictEqual(nextOffset, file.byteLength)
  return { buffers, end, file, portionSizes }
}

/**
 * Reads a whole file. Returns its `records`, indexed by logical offset, and its `stamps`, indexed by sector.
 */
const read = (file: Uint8Array) =>
  Effect.runSync(SectorFormat.read(fileOf(file), { bytes: file.byteLength, stamp }))

describe("SectorFormat", () => {
  it("writes a record of any size at any logical offset in portions of limited size, and reads it back", () => {
    // One byte; around the capacity of a sector; many sectors; around one portion; three portions.
    const recordSizes = [1, 507, 508, 509, 70_000, 520_000, 524_288, 530_000, 1_100_003]
    // The first two bytes after the header; both sides of the end of a sector; the middle of a sector.
    const logicalOffsets = [sectorBytes, sectorBytes + 1, endOf(3) - 1, endOf(3), endOf(3) + 200]
    const layOut = SectorFormat.makeLayout()
    for (const size of recordSizes) {
      const record = makeRecord(size)
      const half = Math.floor(size / 2)
      const parts = [record.subarray(0, half), record.subarray(half, size - 1), record.subarray(size - 1)]
      for (const logicalOffset of logicalOffsets) {
        const { end, file, portionSizes } = write(layOut, parts, logicalOffset)
        const label = `${size} bytes at ${logicalOffset}, in portions of ${portionSizes.join(", ")}`
        assert.isAtMost(Math.max(...portionSizes), maxPortionBytes, label)
        // Several portions are about equally large, so none is much smaller than half the limit.
        if (portionSizes.length !== 1)
          assert.isAbove(Math.min(...portionSizes), maxPortionBytes / 2 - sectorBytes, label)

        const { records, stamps } = read(file)
        assert.isTrue(Buffer.from(records.subarray(logicalOffset, end)).equals(record), label)
        assert.isTrue(
          stamps.subarray(sectorOf(logicalOffset)).every((found) => found === stamp),
          label
        )
      }
    }
  })

  it("returns the chunks that have written sectors and the next chunk, but not the rest of the file", () => {
    const record = makeRecord(5000)
    const { end, file: writtenSectors } = write(SectorFormat.makeLayout(), [record], sectorBytes)
    const lastWrittenSector = writtenSectors.byteLength / sectorBytes - 1
    // A reused file of three chunks, in which only the start of the first has been overwritten.
    const oldByte = 0x77
    const reusedFile = new Uint8Array(3 * maxChunkBytes).fill(oldByte)
    reusedFile.set(writtenSectors)

    const { records, stamps } = read(reusedFile)
    assert.deepStrictEqual(records.subarray(sectorBytes, end), record)
    assert.strictEqual(stamps.lastIndexOf(stamp), lastWrittenSector)
    // The next sector is always returned, because an incomplete write may have left data in it.
    assert.strictEqual(records[endOf(lastWrittenSector)], oldByte)
    // The second chunk is returned up to its last byte, but the third is left as zeros.
    const lastSectorOfSecondChunk = (2 * maxChunkBytes) / sectorBytes - 1
    assert.strictEqual(records[endOf(lastSectorOfSecondChunk) - 1], oldByte)
    assert.strictEqual(records.at(-1), 0)
  })

  if (includesSlow)
    it("writes large batches of growing size from one and the same buffer", () => {
      const layOut = SectorFormat.makeLayout()
      const usedBuffers = new Set<ArrayBufferLike>()
      for (let round = 0; round < 5; round++) {
        const { buffers } = write(layOut, [makeRecord(2_000_000 + round * 100_000)], sectorBytes)
        for (const buffer of buffers) usedBuffers.add(buffer)
      }
      assert.strictEqual(usedBuffers.size, 1)
    })
})
