/**
 * The bytes of a snapshot: a header, and then a plain SQLite file, the _image_. SQLite's pages have no
 * checksums, so the header has one for the whole image. Numbers are little-endian:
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
const [engineAt, engineBytes] = [24, 32]
const headerBytes = engineAt + engineBytes

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/** Continues a checksum, which begins at 0. zlib would begin again after an empty chunk. */
export const checksum = (chunk: Uint8Array, before: number): number =>
  chunk.byteLength === 0 ? before : process.getBuiltinModule("node:zlib").crc32(chunk, before)

export const header = (imageBytes: number, imageChecksum: number): Uint8Array => {
  const bytes = new Uint8Array(headerBytes)
  bytes.set(magic)
  viewOf(bytes).setUint32(8, formatVersion, true)
  viewOf(bytes).setUint32(12, imageChecksum, true)
  viewOf(bytes).setFloat64(16, imageBytes, true)
  bytes.set(new TextEncoder().encode(Sqlite.describeEngine().name.padEnd(engineBytes)), engineAt)
  return bytes
}

/** The snapshot of an image in memory. */
export const wrap = (image: Uint8Array): Array<Uint8Array> => [
  header(image.byteLength, checksum(image, 0)),
  image
]

/**
 * Takes the image out of a snapshot that comes in chunks. Both functions throw if the snapshot is invalid.
 */
export interface Decoder {
  /** Returns the part of `chunk` that belongs to the image. */
  readonly add: (chunk: Uint8Array) => Uint8Array
  /** Returns the name of the SQLite that has written the image. */
  readonly finish: () => string
}

export const decoder = (): Decoder => {
  const head = new Uint8Array(headerBytes)
  let seenBytes = 0
  let sum = 0
  const checkHeader = () => {
    if (seenBytes < headerBytes || !Bytes.Equivalence(head.subarray(0, magic.byteLength), magic)) {
      throw new Error(
        "the snapshot does not contain a SQLite database: it belongs to another kind of state machine"
      )
    }
    const version = viewOf(head).getUint32(8, true)
    if (version !== formatVersion) {
      throw new Error(
        `the snapshot has format version ${version}, but this binary reads only version ${formatVersion}. Use a newer binary`
      )
    }
  }
  return {
    add: (chunk) => {
      const missingBytes = Math.max(0, headerBytes - seenBytes)
      if (missingBytes > 0) head.set(chunk.subarray(0, missingBytes), seenBytes)
      seenBytes += chunk.byteLength
      if (missingBytes > 0 && seenBytes >= headerBytes) checkHeader()
      const part = chunk.subarray(missingBytes)
      sum = checksum(part, sum)
      return part
    },
    finish: () => {
      checkHeader()
      const [found, expected] = [seenBytes - headerBytes, viewOf(head).getFloat64(16, true)]
      if (found !== expected)
        throw new Error(`the snapshot is damaged: it has ${found} bytes, expected ${expected}`)
      if (sum !== viewOf(head).getUint32(12, true))
        throw new Error("the snapshot is damaged: its checksum does not match")
      return new TextDecoder().decode(head.subarray(engineAt)).trimEnd()
    }
  }
}

/** The image of a snapshot in memory. Throws if the snapshot is invalid. */
export const unwrap = (chunks: ReadonlyArray<Uint8Array>): Uint8Array => {
  const { add, finish } = decoder()
  const parts = chunks.map(add)
  finish()
  return Bytes.concat(parts)
}
