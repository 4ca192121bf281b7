/**
 * Reads and writes a single snapshot file, for `Snapshots` and for the inspection of a store.
 *
 * The file has a header, the snapshot's contents in _chunks_ with a checksum each, and a footer
 * (`SnapshotFormat`). Everything that is read is verified, and a mismatch fails with `DamagedStore`. Only the
 * chunks that are being read or written are held in memory.
 *
 * A _part_ is a snapshot that is still being written, and has no footer yet. It is created with `begin` or
 * reopened with `resume`, filled with `write`, and completed with `finish`.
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

/**
 * A part is fsynced each time this many bytes have been written. A single fsync of a whole large snapshot
 * would keep the disk busy, and the log's writes would have to wait for it.
 */
export const fsyncBytes = 4 * 1024 * 1024

/** The state of a part that is open for writing. */
export interface SnapshotPart {
  readonly header: SnapshotFormat.SnapshotHeader
  readonly file: LogFile
  /** Collects bytes until they fill a chunk. */
  readonly pending: Uint8Array
  /** How many bytes of `pending` are in use. They are not in the file yet. */
  pendingBytes: number
  /** How many chunks have been written to the file. */
  chunkCount: number
  /** How many bytes of contents have been written since the last background fsync was started. */
  unsyncedBytes: number
  /** The latest background fsync, which may have ended. At most one runs at a time. */
  syncing: Fiber.Fiber<void, StorageError> | undefined
}

export interface PartOptions {
  readonly owner: StoreOwner
  readonly meta: SnapshotMeta
  readonly chunkBytes: number
}

/** Creates a new part, and writes its header. The caller must close the part's file. */
export const begin = Effect.fnUntraced(function* (
  directory: LogDirectory,
  name: string,
  options: PartOptions
) {
  const salt = Math.floor((yield* Random.next) * 0x1_0000_0000)
  const bytes = SnapshotFormat.encodeHeader({ ...options, salt })
  const header = { ...options, salt, headerBytes: bytes.byteLength }
  return yield* closeOnError(directory.create(name, 0), (file) =>
    Effect.as(file.write([bytes], 0), toPart(file, header, 0))
  )
})

/**
 * Reopens an existing part, to continue after its last full chunk. The caller must close the part's file.
 * Returns `undefined` if the part belongs to another snapshot, or has no usable header.
 *
 * The header and the intact chunks are written again. After an fsync that failed or never happened, the
 * kernel may show bytes that are not on the disk, and after a failure another fsync would not write them.
 */
export const resume = (directory: LogDirectory, name: string, options: PartOptions) =>
  closeOnError(
    directory.open(name),
    Effect.fnUntraced(function* (file) {
      const header = yield* readHeaderIfUsable(file, name)
      if (header === undefined || !isOfSameSnapshot(header, options)) {
        yield* file.close
        return undefined
      }
      yield* file.write([SnapshotFormat.encodeHeader(header)], 0)
      const chunks = yield* forEachFullChunk(file, header, (chunk, at) => file.write([chunk], at))
      yield* file.truncate(SnapshotFormat.chunkAt(header, chunks))
      return toPart(file, header, chunks)
    })
  )

/**
 * Returns `undefined` for a damaged header or one of another format. That is no error in a part, because
 * nothing depends on it, and it can be begun anew.
 */
const readHeaderIfUsable = (file: LogFile, name: string) =>
  Effect.catchIf(
    readHeader(file, name),
    ({ reason }) => reason._tag !== "IoFailed",
    () => Effect.void
  )

/**
 * Opens a file and passes it to `use`. The file is closed if `use` fails or is interrupted, and otherwise
 * left open.
 */
const closeOnError = <A, E>(
  open: Effect.Effect<LogFile, E>,
  use: (file: LogFile) => Effect.Effect<A, StorageError>
) =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(open, (file) => Effect.onError(restore(use(file)), () => file.close))
  )

const isOfSameSnapshot = (header: SnapshotFormat.SnapshotHeader, { owner, meta }: PartOptions): boolean =>
  header.meta.id === meta.id &&
  header.meta.lastIndex === meta.lastIndex &&
  header.meta.lastTerm === meta.lastTerm &&
  StoreDirectory.isSameOwner(header.owner, owner)

const toPart = (file: LogFile, header: SnapshotFormat.SnapshotHeader, chunkCount: number): SnapshotPart => ({
  header,
  file,
  pending: new Uint8Array(header.chunkBytes),
  pendingBytes: 0,
  chunkCount,
  unsyncedBytes: 0,
  syncing: undefined
})

/** The size of the contents so far, including the bytes that are still in memory. */
export const sizeBytes = ({ chunkCount, header, pendingBytes }: SnapshotPart): number =>
  chunkCount * header.chunkBytes + pendingBytes

/** Appends bytes to the contents. Those that don't fill a chunk stay in memory for now. */
export const write = Effect.fnUntraced(function* (part: SnapshotPart, bytes: Uint8Array) {
  const { chunkBytes } = part.header
  let at = 0
  while (at < bytes.byteLength) {
    const remainingBytes = bytes.byteLength - at
    if (part.pendingBytes === 0 && remainingBytes >= chunkBytes) {
      // Full chunks are written straight from the caller's bytes, without a copy.
      const fullChunks = bytes.subarray(at, at + remainingBytes - (remainingBytes % chunkBytes))
      at += fullChunks.byteLength
      yield* writeChunks(part, fullChunks)
    } else {
      const piece = bytes.subarray(at, at + chunkBytes - part.pendingBytes)
      at += piece.byteLength
      part.pending.set(piece, part.pendingBytes)
      part.pendingBytes += piece.byteLength
      if (part.pendingBytes === chunkBytes) yield* writeChunks(part, part.pending)
    }
  }
})

/**
 * Splits `contents` into chunks, and appends them to the file with one write. `contents` must include any
 * pending bytes. It must be a whole number of chunks, except at the end of the snapshot.
 */
const writeChunks = Effect.fnUntraced(function* (part: SnapshotPart, contents: Uint8Array) {
  const { header } = part
  const buffers: Array<Uint8Array> = []
  let number = part.chunkCount
  for (let at = 0; at < contents.byteLength; at += header.chunkBytes) {
    const chunk = contents.subarray(at, at + header.chunkBytes)
    const chunkHeader = new Uint8Array(SnapshotFormat.chunkHeaderBytes)
    buffers.push(SnapshotFormat.encodeChunkHeader(chunkHeader, chunk, { number, salt: header.salt }), chunk)
    number++
  }
  yield* part.file.write(buffers, SnapshotFormat.chunkAt(header, part.chunkCount))
  part.chunkCount = number
  part.pendingBytes = 0
  part.unsyncedBytes += contents.byteLength
  if (part.unsyncedBytes >= fsyncBytes) yield* beginFsync(part)
})

/**
 * Waits for the previous background fsync, and starts another, which runs while the next bytes are written.
 */
const beginFsync = Effect.fnUntraced(function* (part: SnapshotPart) {
  yield* awaitFsync(part)
  part.unsyncedBytes = 0
  part.syncing = yield* Effect.forkChild(part.file.sync, { startImmediately: true })
})

/** Waits for the latest background fsync, and fails if that has failed. */
const awaitFsync = (part: SnapshotPart) =>
  Effect.suspend(() => (part.syncing === undefined ? Effect.void : Fiber.join(part.syncing)))

/**
 * Writes the last chunk and the footer, and returns the size of the contents. The file is then complete and
 * durable.
 */
export const finish = Effect.fnUntraced(function* (part: SnapshotPart) {
  const { header } = part
  const size = sizeBytes(part)
  if (part.pendingBytes > 0) yield* writeChunks(part, part.pending.subarray(0, part.pendingBytes))
  yield* part.file.write(
    [SnapshotFormat.encodeFooter(size, header.salt)],
    SnapshotFormat.footerAt(header, size)
  )
  // The result of the background fsync matters: if it has failed, the next one may succeed although data was
  // lost.
  yield* awaitFsync(part)
  yield* part.file.sync
  return size
})
