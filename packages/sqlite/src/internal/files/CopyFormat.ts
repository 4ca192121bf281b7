/**
 * The format in which a database travels in snapshots and backups: a header, and then a plain SQLite file,
 * the _image_. `Copies` uses it for databases in files, and `sql/Structure` for in-memory ones.
 *
 * SQLite's pages have no checksums, so the header has one for the whole image. Its numbers are little-endian:
 *
 * | bytes | contents                                                                    |
 * | ----- | --------------------------------------------------------------------------- |
 * | 8     | "raft-sql"                                                                  |
 * | 4     | format version                                                              |
 * | 4     | CRC-32 of the image                                                         |
 * | 8     | length of the image (float64)                                               |
 * | 32    | the SQLite that has written it, such as "SQLite 3.53.4", padded with spaces |
 */
import * as Bytes from "effect/Bytes"
import * as Sqlite from "../sql/Sqlite.ts"

const magic = new TextEncoder().encode("raft-sql")
const formatVersion = 1

// Where the fields of the header begin. The magic is at offset 0.
const formatVersionOffset = 8
const checksumOffset = 12
const imageBytesOffset = 16
const sqliteVersionOffset = 24

const sqliteVersionBytes = 32
const headerBytes = sqliteVersionOffset + sqliteVersionBytes

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/**
 * Adds `chunk` to the CRC-32 of the bytes before it, which is 0 for the first chunk. An empty chunk is
 * skipped, because zlib would restart the checksum.
 */
export const checksum = (chunk: Uint8Array, before: number): number =>
  chunk.byteLength === 0 ? before : process.getBuiltinModule("node:zlib").crc32(chunk, before)

/** The header for an image that this process's version of SQLite has written. */
export const header = (imageBytes: number, imageChecksum: number): Uint8Array => {
  const bytes = new Uint8Array(headerBytes)
  const view = viewOf(bytes)
  bytes.set(magic)
  view.setUint32(formatVersionOffset, formatVersion, true)
  view.setUint32(checksumOffset, imageChecksum, true)
  view.setFloat64(imageBytesOffset, imageBytes, true)
  const sqliteVersion = Sqlite.describeEngine().name.padEnd(sqliteVersionBytes)
  bytes.set(new TextEncoder().encode(sqliteVersion), sqliteVersionOffset)
  return bytes
}

/** Returns the chunks of the snapshot for an image that is in memory. */
export const wrap = (image: Uint8Array): Array<Uint8Array> => [
  header(image.byteLength, checksum(image, 0)),
  image
]

/**
 * Extracts the image from a snapshot that arrives in chunks. Both functions throw if the snapshot is invalid.
 * The image can be trusted only after `finish` has returned.
 */
export interface Decoder {
  /** Takes the next chunk, and returns the part of it that belongs to the image. */
  readonly add: (chunk: Uint8Array) => Uint8Array
  /** Checks the image's length and checksum, and returns the version of SQLite that has written it. */
  readonly finish: () => string
}

export const decoder = (): Decoder => {
  /** Filled from the first chunks, which may split the header anywhere. */
  const receivedHeader = new Uint8Array(headerBytes)
  const headerView = viewOf(receivedHeader)
  /** The length of all chunks so far, including the header. */
  let seenBytes = 0
  /** The checksum of the image so far. */
  let imageChecksum = 0

  const checkHeader = () => {
    if (seenBytes < headerBytes || !Bytes.Equivalence(receivedHeader.subarray(0, magic.byteLength), magic)) {
      throw new Error(
        "the snapshot does not contain a SQLite database: it belongs to another kind of state machine"
      )
    }
    const version = headerView.getUint32(formatVersionOffset, true)
    if (version !== formatVersion) {
      throw new Error(
        `the snapshot has format version ${version}, but this binary reads only version ${formatVersion}. Use a newer binary`
      )
    }
  }

  return {
    add: (chunk) => {
      const missingHeaderBytes = Math.max(0, headerBytes - seenBytes)
      if (missingHeaderBytes > 0) receivedHeader.set(chunk.subarray(0, missingHeaderBytes), seenBytes)
      seenBytes += chunk.byteLength
      const completesHeader = missingHeaderBytes > 0 && seenBytes >= headerBytes
      if (completesHeader) checkHeader()
      const imagePart = chunk.subarray(missingHeaderBytes)
      imageChecksum = checksum(imagePart, imageChecksum)
      return imagePart
    },
    finish: () => {
      // `add` has not checked the header if the snapshot is shorter than that.
      checkHeader()
      const foundBytes = seenBytes - headerBytes
      const expectedBytes = headerView.getFloat64(imageBytesOffset, true)
      if (foundBytes !== expectedBytes)
        throw new Error(`the snapshot is damaged: it has ${foundBytes} bytes, expected ${expectedBytes}`)
      if (imageChecksum !== headerView.getUint32(checksumOffset, true))
        throw new Error("the snapshot is damaged: its checksum does not match")
      return new TextDecoder().decode(receivedHeader.subarray(sqliteVersionOffset)).trimEnd()
    }
  }
}

/** Returns the image of a snapshot whose chunks are all in memory. Throws if the snapshot is invalid. */
export const unwrap = (chunks: ReadonlyArray<Uint8Array>): Uint8Array => {
  const { add, finish } = decoder()
  const parts = chunks.map(add)
  finish()
  return Bytes.concat(parts)
}
