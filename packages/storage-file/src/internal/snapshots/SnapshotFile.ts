/**
 * Reads a single snapshot file, for `Snapshots` and for the inspection of a store.
 *
 * The file has a header, the snapshot's contents in _chunks_ with a checksum each, and a footer
 * (`SnapshotFormat`). Everything that is read is verified, and a mismatch fails with `DamagedStore`. Only the
 * chunks that are being read are held in memory.
 *
 * A _part_ is a snapshot that is still being written, and has no footer yet (`SnapshotPart`).
 */
import { type SnapshotReader, StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import { damaged } from "../fs/FileErrors.ts"
import type { ReadableFile } from "../fs/LogFileSystem.ts"
import * as SnapshotFormat from "./SnapshotFormat.ts"

/** A snapshot file whose header and footer are intact. */
export interface FinishedSnapshot {
  readonly location: string
  readonly header: SnapshotFormat.SnapshotHeader
  /** The size of the contents, without the file's header, chunk headers and footer. */
  readonly sizeBytes: number
}

/** Reads the header of an open file. Fails with `DamagedStore` or `UnsupportedFormat` if it is unusable. */
export const readHeader = Effect.fnUntraced(function* (file: ReadableFile, location: string) {
  const headerBytes = SnapshotFormat.headerBytesOf(yield* file.read(0, SnapshotFormat.prefixBytes))
  if (headerBytes === undefined) return yield* damaged(location, 0, "this is not a snapshot")
  const bytes = yield* file.read(0, headerBytes)
  if (bytes.byteLength < headerBytes)
    return yield* damaged(location, bytes.byteLength, "the file ends here, within its header")
  const header = SnapshotFormat.decodeHeader(bytes, location)
  if ("_tag" in header) return yield* new StorageError({ reason: header })
  return header
})

/** Checks header and footer of a finished snapshot. The contents are checked when they are read. */
export const examine = Effect.fnUntraced(function* (file: ReadableFile, location: string) {
  const header = yield* readHeader(file, location)
  const fileBytes = yield* file.sizeBytes
  const footerStart = Math.max(0, fileBytes - SnapshotFormat.footerBytes)
  const footer = yield* file.read(footerStart, SnapshotFormat.footerBytes)
  const sizeBytes = SnapshotFormat.decodeFooter(footer, header.salt)
  if (sizeBytes === undefined)
    return yield* damaged(location, footerStart, "the snapshot does not end with its footer")
  if (SnapshotFormat.footerAt(header, sizeBytes) !== footerStart)
    return yield* damaged(
      location,
      footerStart,
      `the length of the file does not match its ${sizeBytes} bytes of contents`
    )
  return { location, header, sizeBytes } satisfies FinishedSnapshot
})

/**
 * Returns the verified contents of the chunks from `first` to `last`, inclusive. They are fetched with a
 * single read, because on a busy node each read waits for the event loop.
 *
 * The raw chunks are read into the caller's `buffer`, which can be reused, so only the contents need new
 * memory. That matters because the first access to new memory takes longer than the read and the check
 * together.
 */
const readChunks = Effect.fnUntraced(function* (
  file: ReadableFile,
  snapshot: FinishedSnapshot,
  { buffer, first, last }: { readonly buffer: Uint8Array; readonly first: number; readonly last: number }
) {
  const { header, location, sizeBytes } = snapshot
  const start = SnapshotFormat.chunkAt(header, first)
  const bytes = yield* file.read(start, bytesOfChunks(snapshot, first, last), buffer)
  const contentsEnd = Math.min(sizeBytes, (last + 1) * header.chunkBytes)
  const contents = new Uint8Array(contentsEnd - first * header.chunkBytes)
  for (let number = first; number <= last; number++) {
    const at = SnapshotFormat.chunkAt(header, number)
    const endInBytes = endOfChunk(snapshot, number) - start
    // The read is short if the file has been truncated since it was examined.
    const chunk = endInBytes <= bytes.byteLength ? bytes.subarray(at - start, endInBytes) : undefined
    const checked = chunk && SnapshotFormat.decodeChunk(chunk, { number, salt: header.salt })
    if (checked === undefined)
      return yield* damaged(location, at, "the checksum of this part of the snapshot does not match")
    contents.set(checked, (number - first) * header.chunkBytes)
  }
  return contents
})

/** The offset in the file at which a chunk ends. The last chunk may be shorter than the others. */
const endOfChunk = ({ header, sizeBytes }: FinishedSnapshot, number: number): number =>
  SnapshotFormat.chunkAt(header, number) +
  SnapshotFormat.chunkHeaderBytes +
  Math.min(header.chunkBytes, sizeBytes - number * header.chunkBytes)

/** The size of these chunks in the file, with their headers. */
const bytesOfChunks = (snapshot: FinishedSnapshot, first: number, last: number): number =>
  endOfChunk(snapshot, last) - SnapshotFormat.chunkAt(snapshot.header, first)

/**
 * Returns a reader for the contents of a snapshot. The caller must keep the file open, and close it
 * afterwards.
 */
export const toReader = (file: ReadableFile, snapshot: FinishedSnapshot): SnapshotReader => {
  const { chunkBytes } = snapshot.header
  // A read takes this buffer, and puts it back when it has succeeded, so concurrent reads never share one. An
  // interrupted read must not put it back, because the thread pool may still be writing into it.
  let spareBuffer = new Uint8Array(0)
  return {
    meta: snapshot.header.meta,
    sizeBytes: snapshot.sizeBytes,
    read: Effect.fnUntraced(function* (offset, maxBytes) {
      const end = Math.min(snapshot.sizeBytes, offset + maxBytes)
      if (offset >= end) return new Uint8Array(0)
      const first = Math.floor(offset / chunkBytes)
      const last = Math.floor((end - 1) / chunkBytes)
      const neededBytes = bytesOfChunks(snapshot, first, last)
      const buffer = spareBuffer.byteLength < neededBytes ? new Uint8Array(neededBytes) : spareBuffer
      spareBuffer = new Uint8Array(0)
      const contents = yield* readChunks(file, snapshot, { buffer, first, last })
      spareBuffer = buffer
      const start = first * chunkBytes
      return contents.subarray(offset - start, end - start)
    })
  }
}

/**
 * Calls `onChunk` with each chunk of a part, including the chunk's header, and with its offset in the file.
 * Stops at the first chunk that is short or doesn't match its checksum. Returns the number of chunks before
 * that one.
 */
export const forEachFullChunk = Effect.fnUntraced(function* <E>(
  file: ReadableFile,
  header: SnapshotFormat.SnapshotHeader,
  onChunk: (bytes: Uint8Array, at: number) => Effect.Effect<void, E>
) {
  for (let number = 0; ; number++) {
    const at = SnapshotFormat.chunkAt(header, number)
    const bytes = yield* file.read(at, SnapshotFormat.chunkHeaderBytes + header.chunkBytes)
    const isFull = bytes.byteLength === SnapshotFormat.chunkHeaderBytes + header.chunkBytes
    if (!isFull || SnapshotFormat.decodeChunk(bytes, { number, salt: header.salt }) === undefined)
      return number
    yield* onChunk(bytes, at)
  }
})

/** Reads and checks all of a finished snapshot. */
export const verify = Effect.fnUntraced(function* (file: ReadableFile, location: string) {
  const snapshot = yield* examine(file, location)
  const chunks = Math.ceil(snapshot.sizeBytes / snapshot.header.chunkBytes)
  const buffer = new Uint8Array(bytesOfChunks(snapshot, 0, 0))
  for (let number = 0; number < chunks; number++)
    yield* readChunks(file, snapshot, { buffer, first: number, last: number })
  return snapshot
})
