/**
 * Reads and writes snapshot files. Everything that is read is checked. Only the requested chunks are in
 * memory.
 */
import { type SnapshotReader, StorageError, type StoreOwner } from "@effect-raft/core/RaftStorage"
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import { damaged } from "../fs/FileErrors.ts"
import type { LogDirectory, LogFile, ReadableFile } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as SnapshotFormat from "./SnapshotFormat.ts"

/** A finished snapshot with intact header and footer. */
export interface WholeSnapshot {
  readonly location: string
  readonly header: SnapshotFormat.SnapshotHeader
  readonly sizeBytes: number
}

/** The header of an open file. Fails with `DamagedStore` or `UnsupportedFormat`. */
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
  return { location, header, sizeBytes } satisfies WholeSnapshot
})

/**
 * The contents of the chunks from `first` to `last`, in one read, because on a busy node each read waits for
 * the event loop.
 *
 * The chunks are read into `buffer` and checked there. Then only the contents need new memory, and the first
 * accesses to new memory take longer than the read and the check together.
 */
const readChunks = Effect.fnUntraced(function* (
  file: ReadableFile,
  snapshot: WholeSnapshot,
  { buffer, first, last }: { readonly buffer: Uint8Array; readonly first: number; readonly last: number }
) {
  const { header, location, sizeBytes } = snapshot
  const start = SnapshotFormat.chunkAt(header, first)
  const bytes = yield* file.read(start, bytesOfChunks(snapshot, first, last), buffer)
  const contents = new Uint8Array(
    Math.min(sizeBytes, (last + 1) * header.chunkBytes) - first * header.chunkBytes
  )
  for (let number = first; number <= last; number++) {
    const at = SnapshotFormat.chunkAt(header, number)
    const end = endOfChunk(snapshot, number) - start
    const chunk = end <= bytes.byteLength ? bytes.subarray(at - start, end) : undefined
    const checked = chunk && SnapshotFormat.decodeChunk(chunk, { number, salt: header.salt })
    if (checked === undefined)
      return yield* damaged(location, at, "the checksum of this part of the snapshot does not match")
    contents.set(checked, (number - first) * header.chunkBytes)
  }
  return contents
})

const endOfChunk = ({ header, sizeBytes }: WholeSnapshot, number: number): number =>
  SnapshotFormat.chunkAt(header, number) +
  SnapshotFormat.chunkHeaderBytes +
  Math.min(header.chunkBytes, sizeBytes - number * header.chunkBytes)

/** The size of these chunks in the file, with their headers. */
const bytesOfChunks = (snapshot: WholeSnapshot, first: number, last: number): number =>
  endOfChunk(snapshot, last) - SnapshotFormat.chunkAt(snapshot.header, first)

/** The caller closes the file. */
export const toReader = (file: ReadableFile, snapshot: WholeSnapshot): SnapshotReader => {
  const { chunkBytes } = snapshot.header
  // The buffer of the last read. A read that is interrupted continues in the thread pool, so it does not give
  // its buffer back.
  let spare = new Uint8Array(0)
  return {
    meta: snapshot.header.meta,
    sizeBytes: snapshot.sizeBytes,
    read: Effect.fnUntraced(function* (offset, maxBytes) {
      const end = Math.min(snapshot.sizeBytes, offset + maxBytes)
      if (offset >= end) return new Uint8Array(0)
      const first = Math.floor(offset / chunkBytes)
      const last = Math.floor((end - 1) / chunkBytes)
      const neededBytes = bytesOfChunks(snapshot, first, last)
      const buffer = spare.byteLength < neededBytes ? new Uint8Array(neededBytes) : spare
      spare = new Uint8Array(0)
      const contents = yield* readChunks(file, snapshot, { buffer, first, last })
      spare = buffer
      const start = first * chunkBytes
      return contents.subarray(offset - start, end - start)
    })
  }
}

/**
 * Calls `onChunk` for each full chunk of an unfinished snapshot, up to the first incomplete one. Returns
 * their number.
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

/**
 * A snapshot is fsynced each time this many bytes were written, so that the log does not wait for an fsync of
 * all of it.
 */
export const fsyncBytes = 4 * 1024 * 1024

/** An unfinished snapshot, in a `.part` file. */
export interface SnapshotPart {
  readonly header: SnapshotFormat.SnapshotHeader
  readonly file: LogFile
  /** The current chunk, which has `chunkFill` bytes. */
  readonly chunk: Uint8Array
  chunkFill: number
  /** The number of written chunks. */
  chunks: number
  unsyncedBytes: number
  /** The current fsync. There is at most one. */
  syncing: Fiber.Fiber<void, StorageError> | undefined
}

export interface PartOptions {
  readonly owner: StoreOwner
  readonly meta: SnapshotMeta
  readonly chunkBytes: number
}

/** Creates a new part. */
export const begin = Effect.fnUntraced(function* (
  directory: LogDirectory,
  name: string,
  options: PartOptions
) {
  const salt = Math.floor((yield* Random.next) * 0x1_0000_0000)
  const bytes = SnapshotFormat.encodeHeader({ ...options, salt })
  const header = { ...options, salt, headerBytes: bytes.byteLength }
  return yield* keepOpen(directory.create(name, 0), (file) =>
    Effect.as(file.write([bytes], 0), toPart(file, header, 0))
  )
})

/**
 * Continues an existing part; `undefined` if it is of another snapshot. Its chunks are checked and written
 * again, because after a failed or missing fsync the kernel may show bytes that are not on disk.
 */
export const resume = (directory: LogDirectory, name: string, options: PartOptions) =>
  keepOpen(
    directory.open(name),
    Effect.fnUntraced(function* (file) {
      const header = yield* readHeaderIfWhole(file, name)
      if (header === undefined || !isSame(header, options)) {
        yield* file.close
        return undefined
      }
      yield* file.write([SnapshotFormat.encodeHeader(header)], 0)
      const chunks = yield* forEachFullChunk(file, header, (chunk, at) => file.write([chunk], at))
      yield* file.truncate(SnapshotFormat.chunkAt(header, chunks))
      return toPart(file, header, chunks)
    })
  )

/** An incomplete header is not damage, because nothing depends on a part. */
const readHeaderIfWhole = (file: LogFile, name: string) =>
  Effect.catchIf(
    readHeader(file, name),
    ({ reason }) => reason._tag !== "IoFailed",
    () => Effect.void
  )

const keepOpen = <A, E>(
  open: Effect.Effect<LogFile, E>,
  use: (file: LogFile) => Effect.Effect<A, StorageError>
) =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(open, (file) => Effect.onError(restore(use(file)), () => file.close))
  )

const isSame = (header: SnapshotFormat.SnapshotHeader, { owner, meta }: PartOptions): boolean =>
  header.meta.id === meta.id &&
  header.meta.lastIndex === meta.lastIndex &&
  header.meta.lastTerm === meta.lastTerm &&
  StoreDirectory.isSame(header.owner, owner)

const toPart = (file: LogFile, header: SnapshotFormat.SnapshotHeader, chunks: number): SnapshotPart => ({
  header,
  file,
  chunk: new Uint8Array(header.chunkBytes),
  chunkFill: 0,
  chunks,
  unsyncedBytes: 0,
  syncing: undefined
})

export const sizeBytes = ({ chunkFill, chunks, header }: SnapshotPart): number =>
  chunks * header.chunkBytes + chunkFill

/** Appends bytes. An incomplete chunk stays in memory. */
export const write = Effect.fnUntraced(function* (part: SnapshotPart, bytes: Uint8Array) {
  const { chunkBytes } = part.header
  for (let at = 0; at < bytes.byteLength;) {
    const left = bytes.byteLength - at
    const isWhole = part.chunkFill === 0 && left >= chunkBytes
    const taken = bytes.subarray(
      at,
      at + (isWhole ? left - (left % chunkBytes) : chunkBytes - part.chunkFill)
    )
    at += taken.byteLength
    if (isWhole) {
      yield* writeChunks(part, taken)
    } else {
      part.chunk.set(taken, part.chunkFill)
      part.chunkFill += taken.byteLength
      if (part.chunkFill === chunkBytes) yield* writeChunks(part, part.chunk)
    }
  }
})

/** Writes chunks together. Only the last one may be short. */
const writeChunks = Effect.fnUntraced(function* (part: SnapshotPart, contents: Uint8Array) {
  const { header } = part
  const parts: Array<Uint8Array> = []
  let number = part.chunks
  for (let at = 0; at < contents.byteLength; at += header.chunkBytes) {
    const chunk = contents.subarray(at, at + header.chunkBytes)
    const before = new Uint8Array(SnapshotFormat.chunkHeaderBytes)
    parts.push(SnapshotFormat.encodeChunkHeader(before, chunk, { number, salt: header.salt }), chunk)
    number++
  }
  yield* part.file.write(parts, SnapshotFormat.chunkAt(header, part.chunks))
  part.chunks = number
  part.chunkFill = 0
  part.unsyncedBytes += contents.byteLength
  if (part.unsyncedBytes >= fsyncBytes) yield* beginFsync(part)
})

/** Starts an fsync, which runs while the next bytes are written. */
const beginFsync = Effect.fnUntraced(function* (part: SnapshotPart) {
  yield* endFsync(part)
  part.unsyncedBytes = 0
  part.syncing = yield* Effect.forkChild(part.file.sync, { startImmediately: true })
})

/** Waits for the current fsync, and fails if it fails. */
const endFsync = (part: SnapshotPart) =>
  Effect.suspend(() => (part.syncing === undefined ? Effect.void : Fiber.join(part.syncing)))

/**
 * Writes the last chunk and the footer, and returns the size of the contents. The file is then complete and
 * durable.
 */
export const finish = Effect.fnUntraced(function* (part: SnapshotPart) {
  const { header } = part
  const size = sizeBytes(part)
  if (part.chunkFill > 0) yield* writeChunks(part, part.chunk.subarray(0, part.chunkFill))
  yield* part.file.write(
    [SnapshotFormat.encodeFooter(size, header.salt)],
    SnapshotFormat.footerAt(header, size)
  )
  yield* endFsync(part)
  yield* part.file.sync
  return size
})
