/**
 * The sectors of a segment file.
 *
 * The first sector of 512 bytes is the segment's header. Every other sector has 508 bytes of records and a
 * stamp of four bytes, which depends on the segment's salt. A write fills its last sector with zeros.
 *
 * A disk writes a sector completely or not at all. So the stamp shows whether a sector was written since the
 * segment was created, even if the file had an earlier segment. `TornWrite` relies on that.
 *
 * A `position` counts the bytes of header and records, an `offset` those of the file.
 */
import * as Effect from "effect/Effect"
import { lengthOf, type LogFile, type ReadableFile } from "../fs/LogFileSystem.ts"

/** A disk writes at least this many bytes together. */
export const sectorBytes = 512

const stampBytes = 4
/** The bytes of records in a sector. A multiple of 4, so that no mark is in two sectors. */
const filledBytes = sectorBytes - stampBytes

/** The sector of a position among the records. */
export const sectorOf = (position: number): number => Math.floor((position - sectorBytes) / filledBytes) + 1

/** One past the last position in a sector. */
export const endOf = (sector: number): number => sectorBytes + sector * filledBytes

/** The end of all positions in a file of this size. */
export const capacityBytes = (fileBytes: number): number => endOf(Math.floor(fileBytes / sectorBytes) - 1)

/**
 * The offset of a position in the file. The position after the last record byte of a sector has the offset of
 * the next sector.
 */
export const offsetOf = (position: number): number => {
  const sector = sectorOf(position)
  return sector * sectorBytes + position - endOf(sector - 1)
}

// --- reading --------------------------------------------------------------------------------------

export interface Sectors {
  /** Header and records without the stamps. An index of this array is a position. */
  readonly records: Uint8Array
  /** The stamp of each sector. */
  readonly stamps: Uint32Array
}

/** Files are read in chunks that fit into the CPU's cache. */
const maxChunkBytes = 512 * 1024

/**
 * Reads the first `bytes` bytes of a segment with this stamp.
 *
 * A chunk is copied only if it or the previous one has a sector with the stamp. So the unused part of a
 * segment takes no memory.
 */
export const read = Effect.fnUntraced(function* (
  file: ReadableFile,
  { bytes, stamp }: { readonly bytes: number; readonly stamp: number }
) {
  const stamps = new Uint32Array(Math.floor(bytes / sectorBytes))
  const buffer = new Uint8Array(Math.min(maxChunkBytes, bytes))
  let records = new Uint8Array(0)
  let isNearWritten = true
  for (let offset = 0; offset < bytes; offset += maxChunkBytes) {
    const chunk = yield* file.read(offset, Math.min(maxChunkBytes, bytes - offset), buffer)
    const firstSector = offset / sectorBytes
    const isWritten = readStamps(chunk, stamps.subarray(firstSector), stamp)
    if (isWritten || isNearWritten) {
      const end = endOf(firstSector + Math.floor(chunk.byteLength / sectorBytes) - 1)
      // Memory for the first chunk, then for all of them: a segment with a second chunk is usually full.
      if (end > records.byteLength) records = grown(records, offset === 0 ? end : capacityBytes(bytes))
      const compacted = withoutStamps(chunk, firstSector === 0)
      records.set(compacted, firstSector === 0 ? 0 : endOf(firstSector - 1))
    }
    isNearWritten = isWritten
  }
  return { records, stamps } satisfies Sectors
})

/** Reads the records between two positions, or fewer bytes if the file ends before. */
export const readBetween = (file: ReadableFile, start: number, end: number) => {
  const first = sectorOf(start)
  const skipped = start - endOf(first - 1)
  return Effect.map(file.read(first * sectorBytes, (sectorOf(end - 1) + 1 - first) * sectorBytes), (chunk) =>
    withoutStamps(chunk, false).subarray(skipped, skipped + end - start)
  )
}

/** Copies the stamps of a chunk into `into`; returns whether one of them is `stamp`. */
const readStamps = (chunk: Uint8Array, into: Uint32Array, stamp: number): boolean => {
  const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.byteLength)
  let isWritten = false
  let sector = 0
  for (let at = filledBytes; at < chunk.byteLength; at += sectorBytes) {
    const found = view.getUint32(at, true)
    into[sector++] = found
    isWritten ||= found === stamp
  }
  return isWritten
}

const grown = (previous: Uint8Array, bytes: number): Uint8Array<ArrayBuffer> => {
  const larger = new Uint8Array(bytes)
  larger.set(previous)
  return larger
}

/** Removes the stamps of a chunk, in place. */
const withoutStamps = (chunk: Uint8Array, hasHeader: boolean): Uint8Array => {
  const headerBytes = hasHeader ? sectorBytes : 0
  let end = headerBytes
  for (let at = headerBytes; at + filledBytes < chunk.byteLength; at += sectorBytes) {
    chunk.copyWithin(end, at, at + filledBytes)
    end += filledBytes
  }
  return chunk.subarray(0, end)
}

// --- writing --------------------------------------------------------------------------------------

/**
 * A large batch is written in portions from a buffer that is reused, because the first access to new memory
 * takes longer than the write.
 */
const maxPortionBytes = 512 * 1024

/** Bytes to be written at an offset. */
export interface Portion {
  readonly bytes: Uint8Array
  readonly offset: number
}

/**
 * Converts records into portions of sectors with stamps. `parts` start at the position, and the last sector
 * is filled with zeros. A portion is valid until the next one is requested.
 */
export type Layout = (
  parts: ReadonlyArray<Uint8Array>,
  position: number,
  stamp: number
) => Generator<Portion, void>

export const makeLayout = (): Layout => {
  let kept = Buffer.alloc(0)
  const bufferOf = (bytes: number): Buffer => {
    // With 1.5 times the size, growing batches do not need a new buffer each time.
    if (bytes > kept.byteLength)
      kept = Buffer.allocUnsafeSlow(Math.min(maxPortionBytes, bytes + Math.floor(bytes / 2)))
    return kept.subarray(0, bytes)
  }

  return function* (parts, position, stamp) {
    const end = position + lengthOf(parts)
    const sectors = sectorOf(end - 1) + 1 - sectorOf(position)
    let offset = offsetOf(position)
    const offsetInSector = offset % sectorBytes
    const buffer = bufferOf(portionBytes(sectors))
    // The position may be inside a sector.
    let start = offsetInSector
    let at = offsetInSector
    let left = filledBytes - offsetInSector
    for (const part of parts) {
      for (let from = 0; from < part.byteLength;) {
        if (left === 0) {
          at = buffer.writeUInt32LE(stamp, at)
          left = filledBytes
          if (at === buffer.byteLength) {
            yield { bytes: buffer.subarray(start), offset }
            offset += at - start
            start = at = 0
          }
        }
        const count = Math.min(left, part.byteLength - from)
        buffer.set(part.subarray(from, from + count), at)
        from += count
        at += count
        left -= count
      }
    }
    buffer.fill(0, at, at + left)
    yield { bytes: buffer.subarray(start, buffer.writeUInt32LE(stamp, at + left)), offset }
  }
}

/** The size of the portions for this number of sectors. They have about the same size. */
const portionBytes = (sectors: number): number => {
  const portions = Math.ceil((sectors * sectorBytes) / maxPortionBytes)
  return Math.ceil(sectors / portions) * sectorBytes
}

export const write = Effect.fnUntraced(function* (file: LogFile, portions: Iterable<Portion>) {
  for (const { bytes, offset } of portions) yield* file.write([bytes], offset)
})
