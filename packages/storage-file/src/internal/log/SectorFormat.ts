/**
 * How the records of the write-ahead log are laid out in the sectors of a segment file.
 *
 * Sector 0, the first 512 bytes, is the segment's header. Every other sector holds 508 bytes of records,
 * followed by a _stamp_ of four bytes. All sectors of a segment get the same stamp, which is derived from a
 * random number in the header. A write pads its last sector with zeros, so that this sector gets its stamp
 * too.
 *
 * A disk writes a sector completely or not at all. So the stamp shows whether a sector has been written since
 * the segment was created, even if the file is reused and still contains an earlier segment. `TornWrite`
 * relies on that to tell an incomplete write from damage.
 *
 * There are two ways to count bytes. An _offset_ counts all bytes of the file. A _logical offset_ leaves out
 * the stamps, so each record occupies consecutive logical offsets. For example, the records of sector 2 begin
 * at logical offset 1020, which is offset 1024.
 */
import * as Effect from "effect/Effect"
import { lengthOf, type LogFile, type ReadableFile } from "../fs/LogFileSystem.ts"

/** The unit that a disk writes completely or not at all. */
export const sectorBytes = 512

const stampBytes = 4
/**
 * How many bytes of records a sector holds. This is a multiple of 4, so that none of the four-byte marks that
 * frame a record (`Record`) is split between two sectors.
 */
const payloadBytes = sectorBytes - stampBytes

/** The number of the sector that contains a logical offset after the header. */
export const sectorOf = (logicalOffset: number): number =>
  Math.floor((logicalOffset - sectorBytes) / payloadBytes) + 1

/** One past the last logical offset in a sector. */
export const endOf = (sector: number): number => sectorBytes + sector * payloadBytes

/** One past the last logical offset in a file of this size. */
export const capacityBytes = (fileBytes: number): number => endOf(Math.floor(fileBytes / sectorBytes) - 1)

/**
 * Converts a logical offset to an offset. The logical offset at the end of a sector's records maps to the
 * beginning of the next sector, and not to the stamp.
 */
export const offsetOf = (logicalOffset: number): number => {
  const sector = sectorOf(logicalOffset)
  return sector * sectorBytes + logicalOffset - endOf(sector - 1)
}

// --- reading --------------------------------------------------------------------------------------

export interface Sectors {
  /**
   * The header and the records, without the stamps, so an index into this array is a logical offset. The
   * unused part of the segment may be zeros here, or be missing.
   */
  readonly records: Uint8Array
  /** The last four bytes of each sector. They are the segment's stamp if the sector has been written. */
  readonly stamps: Uint32Array
}

/** Files are read in chunks that fit into the CPU's cache. */
const maxChunkBytes = 512 * 1024

/**
 * Reads the first `bytes` bytes of a segment whose sectors have this stamp, and separates records from
 * stamps.
 *
 * So that the unused part of a segment takes no memory, only these chunks are copied into `records`: the
 * first one, each one that has a stamped sector, and the one after such a chunk. The last of these is needed
 * because an incomplete write may have left data in the sector after the last stamped one.
 */
export const read = Effect.fnUntraced(function* (
  file: ReadableFile,
  { bytes, stamp }: { readonly bytes: number; readonly stamp: number }
) {
  const stamps = new Uint32Array(Math.floor(bytes / sectorBytes))
  const buffer = new Uint8Array(Math.min(maxChunkBytes, bytes))
  let records = new Uint8Array(0)
  // This starts as true, so that the first chunk is always copied.
  let isAfterWrittenChunk = true
  for (let offset = 0; offset < bytes; offset += maxChunkBytes) {
    const chunk = yield* file.read(offset, Math.min(maxChunkBytes, bytes - offset), buffer)
    const firstSector = offset / sectorBytes
    const chunkStamps = copyStamps(chunk, stamps.subarray(firstSector))
    const isWritten = chunkStamps.includes(stamp)
    if (isWritten || isAfterWrittenChunk) {
      const end = endOf(firstSector + Math.floor(chunk.byteLength / sectorBytes) - 1)
      // Allocate for the first chunk alone, and then for the whole segment at once, because a segment that
      // needs a second chunk is usually full.
      if (end > records.byteLength) records = grow(records, offset === 0 ? end : capacityBytes(bytes))
      const payload = removeStamps(chunk, firstSector)
      records.set(payload, firstSector === 0 ? 0 : endOf(firstSector - 1))
    }
    isAfterWrittenChunk = isWritten
  }
  return { records, stamps } satisfies Sectors
})

/**
 * Reads the bytes from logical offset `start` up to logical offset `end`. Returns fewer if the file ends
 * before that.
 */
export const readBetween = (file: ReadableFile, start: number, end: number) => {
  const firstSector = sectorOf(start)
  const sectorCount = sectorOf(end - 1) + 1 - firstSector
  const skippedBytes = start - endOf(firstSector - 1)
  return Effect.map(file.read(firstSector * sectorBytes, sectorCount * sectorBytes), (chunk) =>
    removeStamps(chunk, firstSector).subarray(skippedBytes, skippedBytes + end - start)
  )
}

/** Copies the stamps of a chunk into `into`, and returns the filled part. */
const copyStamps = (chunk: Uint8Array, into: Uint32Array): Uint32Array => {
  const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.byteLength)
  let sector = 0
  for (let at = payloadBytes; at < chunk.byteLength; at += sectorBytes) {
    into[sector] = view.getUint32(at, true)
    sector++
  }
  return into.subarray(0, sector)
}

const grow = (previous: Uint8Array, bytes: number): Uint8Array<ArrayBuffer> => {
  const larger = new Uint8Array(bytes)
  larger.set(previous)
  return larger
}

/**
 * Removes the stamps of a chunk that begins with `firstSector`, in place, by moving the records together.
 * Returns a view of the result.
 */
const removeStamps = (chunk: Uint8Array, firstSector: number): Uint8Array => {
  const headerBytes = firstSector === 0 ? sectorBytes : 0
  let end = headerBytes
  for (let at = headerBytes; at + payloadBytes < chunk.byteLength; at += sectorBytes) {
    chunk.copyWithin(end, at, at + payloadBytes)
    end += payloadBytes
  }
  return chunk.subarray(0, end)
}

// --- writing --------------------------------------------------------------------------------------

/**
 * A large batch is written in _portions_ of at most this size, from one buffer that is reused. A new buffer
 * for the whole batch would be slower, because the first access to new memory takes longer than the write.
 */
const maxPortionBytes = 512 * 1024

/** Bytes to be written at an offset. */
export interface Portion {
  readonly bytes: Uint8Array
  readonly offset: number
}

/**
 * Lays out records in stamped sectors, and yields them in portions. `parts` are the bytes of the records,
 * which begin at `logicalOffset`. The last sector is padded with zeros. All portions share one buffer, so
 * each is valid only until the next one is requested.
 */
export type Layout = (
  parts: ReadonlyArray<Uint8Array>,
  logicalOffset: number,
  stamp: number
) => Generator<Portion, void>

export const makeLayout = (): Layout => {
  /** Grows when a portion needs more room, and never shrinks. */
  let sharedBuffer = Buffer.alloc(0)
  const bufferOf = (bytes: number): Buffer => {
    // Allocate half as much again, so that batches that grow slowly don't need a new buffer each time.
    if (bytes > sharedBuffer.byteLength)
      sharedBuffer = Buffer.allocUnsafeSlow(Math.min(maxPortionBytes, bytes + Math.floor(bytes / 2)))
    return sharedBuffer.subarray(0, bytes)
  }

  return function* (parts, logicalOffset, stamp) {
    const end = logicalOffset + lengthOf(parts)
    const sectorCount = sectorOf(end - 1) + 1 - sectorOf(logicalOffset)
    // The offset in the file at which the current portion is to be written.
    let offset = offsetOf(logicalOffset)
    const offsetInSector = offset % sectorBytes
    // The buffer stands for whole sectors, of which the current portion is the range from `portionStart` to
    // `cursor`. The first portion may begin inside a sector, after the records that are already there.
    const buffer = bufferOf(portionBytes(sectorCount))
    let portionStart = offsetInSector
    let cursor = offsetInSector
    let roomInSector = payloadBytes - offsetInSector
    for (const part of parts) {
      let copiedBytes = 0
      while (copiedBytes < part.byteLength) {
        if (roomInSector === 0) {
          buffer.writeUInt32LE(stamp, cursor)
          cursor += stampBytes
          roomInSector = payloadBytes
          if (cursor === buffer.byteLength) {
            yield { bytes: buffer.subarray(portionStart), offset }
            offset += cursor - portionStart
            portionStart = 0
            cursor = 0
          }
        }
        const count = Math.min(roomInSector, part.byteLength - copiedBytes)
        buffer.set(part.subarray(copiedBytes, copiedBytes + count), cursor)
        copiedBytes += count
        cursor += count
        roomInSector -= count
      }
    }

    // Pad the last sector with zeros, and stamp it.
    const lastStampAt = cursor + roomInSector
    buffer.fill(0, cursor, lastStampAt)
    buffer.writeUInt32LE(stamp, lastStampAt)
    yield { bytes: buffer.subarray(portionStart, lastStampAt + stampBytes), offset }
  }
}

/** The size that divides these sectors into as few portions as possible, all about equally large. */
const portionBytes = (sectorCount: number): number => {
  const portionCount = Math.ceil((sectorCount * sectorBytes) / maxPortionBytes)
  return Math.ceil(sectorCount / portionCount) * sectorBytes
}

/** Writes the portions one after the other, without an fsync. */
export const write = Effect.fnUntraced(function* (file: LogFile, portions: Iterable<Portion>) {
  for (const { bytes, offset } of portions) yield* file.write([bytes], offset)
})
