/**
 * Writes a single snapshot file, for `Snapshots`. `SnapshotFile` reads it.
 *
 * The file has a header, the snapshot's contents in _chunks_ with a checksum each, and a footer
 * (`SnapshotFormat`). Only the chunks that are being written are held in memory.
 *
 * A _part_ is a snapshot that is still being written, and has no footer yet. It is created with `begin` or
 * reopened with `resume`, filled with `write`, and completed with `finish`.
 */
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import type { LogDirectory, LogFile } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import { forEachFullChunk, readHeader } from "./SnapshotFile.ts"
import * as SnapshotFormat from "./SnapshotFormat.ts"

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
