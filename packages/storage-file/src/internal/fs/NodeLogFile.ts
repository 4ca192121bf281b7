/**
 * Implements `LogFile`, one open file of `NodeLogFileSystem`.
 *
 * A write only goes to the page cache, which takes microseconds, so it runs on the event loop. Reads run in
 * the thread pool. For each fsync, `FsyncPolicy` chooses between the two.
 *
 * A failed system call becomes a `StorageError` with the reason `IoFailed`. A write or an fsync is never
 * retried. The directory supplies `expectLock`, which throws if it has lost its lock. It is called before
 * each change, and after each fsync.
 */
import * as Fs from "node:fs"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { OnBlockingFsync } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { attempt, attemptToOpen, inPool } from "./FileCalls.ts"
import { FsyncPolicy, slowMillis } from "./FsyncPolicy.ts"
import * as LargeFiles from "./LargeFiles.ts"
import { lengthOf, type LogFile } from "./LogFileSystem.ts"

/** Creates a file of this size, which reads as zeros. Fails if it exists. */
export const create = (path: string, bytes: number, expectLock: () => void) => {
  const createFile = attemptToOpen("open", path, () => {
    expectLock()
    return createSparseFile(path, bytes)
  })
  return Effect.map(createFile, (descriptor) =>
    toLogFile(path, descriptor, {
      allocated: { sizeBytes: bytes, allocatedBytes: 0 },
      unsyncedBytes: 0,
      expectLock
    })
  )
}

/**
 * Creates a file of this size without allocating its blocks, and returns its descriptor. Only this user can
 * read the file.
 */
const createSparseFile = (path: string, bytes: number): number => {
  const descriptor = Fs.openSync(path, "wx+", 0o600)
  try {
    Fs.ftruncateSync(descriptor, bytes)
    return descriptor
  } catch (cause) {
    Fs.closeSync(descriptor)
    // If the file stayed, the next attempt to create it would fail with EEXIST.
    Fs.rmSync(path)
    throw cause
  }
}

/** Opens an existing file. */
export const open = (path: string, flags: "r" | "r+", expectLock: () => void = () => undefined) =>
  attemptToOpen("open", path, () => {
    const descriptor = Fs.openSync(path, flags)
    return toLogFile(path, descriptor, {
      allocated: allocatedRangeOf(Fs.fstatSync(descriptor)),
      // An earlier process may have left any amount of unsynced data, so the first fsync counts as large, and
      // runs in the pool.
      unsyncedBytes: Number.POSITIVE_INFINITY,
      expectLock
    })
  })

/** `stat` counts blocks in units of this size, whatever the block size of the file system is. */
const statBlockBytes = 512

/** A log is written from its start, so the number of allocated blocks also tells where they end. */
const allocatedRangeOf = ({ blocks, size }: Fs.Stats): AllocatedRange => ({
  sizeBytes: size,
  allocatedBytes: Math.min(size, blocks * statBlockBytes)
})

interface LogFileOptions {
  readonly allocated: AllocatedRange
  readonly unsyncedBytes: number
  /** Throws if another process has taken the directory's lock, or if the lock file has been removed. */
  readonly expectLock: () => void
}

/**
 * A write that takes this long is blamed on the disk. Copying even the largest write takes less time, and so
 * does the pause that a CPU limit imposes on the process.
 */
const blockedWriteMillis = 200

const toLogFile = (path: string, descriptor: number, options: LogFileOptions): LogFile => {
  const { expectLock, allocated } = options
  /** The size when the file was created or opened. */
  const { sizeBytes } = allocated
  /** How far the file's blocks are allocated. Writes move it forward. */
  let { allocatedBytes } = allocated
  /** The bytes written since the last fsync began, by which `FsyncPolicy` judges the next one. */
  let { unsyncedBytes } = options

  const writeSync = (parts: ReadonlyArray<Uint8Array>, offset: number): void => {
    expectLock()
    const bytes = lengthOf(parts)
    const end = offset + bytes
    const zeros = zerosAfter({ allocatedBytes, sizeBytes }, end, bytes)
    const startMillis = performance.now()
    writeAll(descriptor, zeros.byteLength === 0 ? parts : [...parts, zeros], offset)
    // A write usually just goes to the page cache, but on a frozen volume it blocks the event loop. Tell the
    // node, which would otherwise only see that its process has paused.
    const millis = performance.now() - startMillis
    if (millis >= blockedWriteMillis) Fiber.getCurrent()?.getRef(OnBlockingFsync)(millis)
    allocatedBytes = Math.max(allocatedBytes, end + zeros.byteLength)
    unsyncedBytes += bytes + zeros.byteLength
  }

  const checkAfterFsync = makeCheckAfterFsync(path, descriptor, expectLock)
  const close = makeClose(path, descriptor, sizeBytes)
  return {
    sizeBytes: attempt("look at", path, () => Fs.fstatSync(descriptor).size),
    read: (offset, bytes, into = allocateUninitialized(bytes)) =>
      readUpTo(path, descriptor, offset, into.subarray(0, bytes)),
    truncate: (bytes) =>
      attempt("truncate", path, () => {
        expectLock()
        Fs.ftruncateSync(descriptor, bytes)
      }),
    write: (parts, offset) => attempt("write", path, () => writeSync(parts, offset)),
    sync: Effect.suspend(() => {
      const bytes = unsyncedBytes
      unsyncedBytes = 0
      return Effect.andThen(fsync(path, descriptor, bytes), checkAfterFsync)
    }),
    close: Effect.catch(close, (error) => Effect.logWarning("A log file could not be closed", error))
  }
}

/**
 * Returns the effect that closes a file which has just been opened.
 *
 * A large file is closed in the pool. If it has been removed, closing it may free its blocks, which would
 * block the event loop. It is also registered with `LargeFiles` from now until it is closed, so that a
 * removal does not truncate it while it is in use.
 */
const makeClose = (path: string, descriptor: number, sizeBytes: number) => {
  if (sizeBytes < LargeFiles.largeFileBytes) return attempt("close", path, () => Fs.closeSync(descriptor))
  const unregister = LargeFiles.registerDescriptor(path)
  const closeInPool = inPool<void>("close", path, (done) => Fs.close(descriptor, (cause) => done(cause)))
  return Effect.ensuring(closeInPool, unregister)
}

/**
 * The least time between two checks that a file has not been removed. Not every fsync has one, because
 * reading a file's status makes its next fsync slower on ext4.
 */
const removalCheckMillis = 100

/**
 * Returns the check that follows each fsync of a file. It fails if `expectLock` throws, or if somebody has
 * removed the file. Writes to a removed file still succeed, but are lost when the process ends.
 */
const makeCheckAfterFsync = (path: string, descriptor: number, expectLock: () => void) => {
  let lastRemovalCheckMillis = Number.NEGATIVE_INFINITY
  return attempt("fsync", path, () => {
    expectLock()
    const nowMillis = performance.now()
    if (nowMillis - lastRemovalCheckMillis < removalCheckMillis) return
    lastRemovalCheckMillis = nowMillis
    if (Fs.fstatSync(descriptor).nlink === 0)
      throw new Error("the file was removed while the node was running")
  })
}

/** The whole process shares one policy, because all its files are expected to be on the same disk. */
const fsyncPolicy = new FsyncPolicy()

/**
 * Fsyncs a file that has `bytes` unsynced bytes, and tells the policy how long that took. Run the result at
 * once, because the time and the policy's count of running fsyncs start with this call.
 */
const fsync = (path: string, descriptor: number, bytes: number): Effect.Effect<void, StorageError> => {
  const startMillis = performance.now()
  if (fsyncPolicy.mayRunOnEventLoop(bytes)) {
    return attempt("fsync", path, () => {
      Fs.fdatasyncSync(descriptor)
      const millis = performance.now() - startMillis
      fsyncPolicy.ranOnLoop(millis)
      // As for a blocked write, tell the node that the disk has caused this pause.
      if (millis >= slowMillis) Fiber.getCurrent()?.getRef(OnBlockingFsync)(millis)
    })
  }
  fsyncPolicy.startInPool(bytes)
  return Effect.ensuring(
    inPool<void>("fsync", path, (done) => Fs.fdatasync(descriptor, (cause) => done(cause))),
    Effect.sync(() => fsyncPolicy.endedInPool(performance.now() - startMillis, bytes))
  )
}

/**
 * Allocates memory for a read without filling it with zeros first. The result is a plain `Uint8Array`,
 * because the `slice` of a `Buffer` returns a view where callers expect a copy.
 */
const allocateUninitialized = (bytes: number): Uint8Array =>
  new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer)

/**
 * Reads until `buffer` is full or the file ends, and returns the filled part. A single system call may read
 * fewer bytes than requested.
 */
const readUpTo = Effect.fnUntraced(function* (
  path: string,
  descriptor: number,
  offset: number,
  buffer: Uint8Array
) {
  let filledBytes = 0
  while (filledBytes < buffer.byteLength) {
    const from = filledBytes
    const readBytes = yield* inPool<number>("read", path, (done) =>
      Fs.read(descriptor, buffer, from, buffer.byteLength - from, offset + from, done)
    )
    if (readBytes === 0) break
    filledBytes += readBytes
  }
  return buffer.subarray(0, filledBytes)
})

/**
 * Writes all of `parts`. A single system call may write fewer bytes than requested, without saying why. The
 * call for the rest then either makes progress or throws the error.
 */
const writeAll = (descriptor: number, parts: ReadonlyArray<Uint8Array>, offset: number): void => {
  let unwritten = parts
  let nextOffset = offset
  while (unwritten.length > 0) {
    const writtenBytes = Fs.writevSync(descriptor, unwritten, nextOffset)
    nextOffset += writtenBytes
    unwritten = dropFirstBytes(unwritten, writtenBytes)
  }
}

const dropFirstBytes = (parts: ReadonlyArray<Uint8Array>, bytes: number): ReadonlyArray<Uint8Array> => {
  let bytesToDrop = bytes
  for (const [index, part] of parts.entries()) {
    if (bytesToDrop < part.byteLength) return [part.subarray(bytesToDrop), ...parts.slice(index + 1)]
    bytesToDrop -= part.byteLength
  }
  return []
}

// Preallocation. A segment of the log is created with its full size, but without allocated blocks. An fsync
// takes longer if it has to allocate blocks. So a small write that reaches unallocated space is
// followed by zeros, which allocate the blocks for the next writes too.

/** Zeros are written up to the next multiple of this size. */
export const chunkBytes = 256 * 1024

const chunkOfZeros = new Uint8Array(chunkBytes)

/** How far the blocks of a file are allocated. */
export interface AllocatedRange {
  /**
   * The file's size when it was created or opened. Zeros never go beyond it, so a file that is created empty
   * and then grows gets none.
   */
  readonly sizeBytes: number
  /** The blocks up to here are allocated, with data or zeros. */
  readonly allocatedBytes: number
}

/** The zeros to append to a write of `bytes` bytes that ends at the offset `end`. The result may be empty. */
export const zerosAfter = (
  { allocatedBytes, sizeBytes }: AllocatedRange,
  end: number,
  bytes: number
): Uint8Array => {
  const isAllocated = end <= allocatedBytes
  // Zeros don't pay for large writes, because writing all bytes twice would cost more than it saves.
  const isLargeWrite = bytes >= chunkBytes
  const zerosEnd =
    isAllocated || isLargeWrite ? end : Math.min(sizeBytes, Math.ceil(end / chunkBytes) * chunkBytes)
  return chunkOfZeros.subarray(0, Math.max(0, zerosEnd - end))
}
