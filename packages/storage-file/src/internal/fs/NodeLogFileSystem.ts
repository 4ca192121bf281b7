/**
 * Implements `LogFileSystem` with real files, through the `fs` module of Node.js.
 *
 * A write only goes to the page cache, which takes microseconds, so it runs on the event loop. Reads run in
 * the thread pool. For each fsync of a file, `FsyncPolicy` chooses between the two.
 *
 * A failed system call becomes a `StorageError` with the reason `IoFailed`. A write or an fsync is never
 * retried. But most calls that open a file are, if they fail for lack of descriptors or memory (see
 * `retryOnShortage`).
 */
import * as Fs from "node:fs"
import { join, resolve } from "node:path"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { errnoOf, freeBytesOf, OnBlockingFsync } from "@effect-raft/core/unstable"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as DirectoryLock from "./DirectoryLock.ts"
import { errnoMessage, ioFailed } from "./FileErrors.ts"
import { FsyncPolicy, slowMillis } from "./FsyncPolicy.ts"
import * as LargeFiles from "./LargeFiles.ts"
import {
  lengthOf,
  type LogDirectory,
  type LogFile,
  LogFileSystem,
  type ReadableDirectory
} from "./LogFileSystem.ts"
import * as StoreDirectory from "./StoreDirectory.ts"

const openDirectory = Effect.fnUntraced(function* (path: string) {
  const directory = resolve(path)
  yield* Effect.uninterruptible(
    Effect.tryPromise({
      try: () => StoreDirectory.make(directory),
      catch: ioFailed("create the directory", directory)
    })
  )
  return toLogDirectory(directory)
})

/** The files of this host. */
export const layer: Layer.Layer<LogFileSystem> = Layer.succeed(
  LogFileSystem,
  LogFileSystem.of({
    openDirectory,
    openReadOnly: (path) => Effect.sync(() => toReadableDirectory(resolve(path)))
  })
)

/** Runs a synchronous call on the event loop. `operation` and `location` are for the error message. */
const attempt = <A>(operation: string, location: string, call: () => A) =>
  Effect.try({ try: call, catch: ioFailed(operation, location) })

/** Like {@link attempt}, for a call that needs a new file descriptor. It is retried while there is none. */
const attemptToOpen = <A>(operation: string, location: string, call: () => A) => {
  const open = Effect.try({ try: call, catch: toOpenFailed })
  return Effect.mapError(retryOnShortage(location, open), ({ cause }) => ioFailed(operation, location)(cause))
}

/**
 * Runs a call with a callback, which Node.js executes in its thread pool. If the fiber is interrupted, the
 * call continues there, which does no harm for an fsync or a read.
 */
const inPool = <A>(
  operation: string,
  location: string,
  start: (done: (cause: Error | null | undefined, value: A) => void) => void
): Effect.Effect<A, StorageError> =>
  Effect.callback((resume) =>
    start((cause, value) => {
      // On success, Node.js and Bun pass `null`, but some calls of Deno pass `undefined`.
      resume(cause == null ? Effect.succeed(value) : Effect.fail(ioFailed(operation, location)(cause)))
    })
  )

/**
 * A rename cannot be interrupted. It would continue in the pool, and could take effect after the caller's
 * next operation.
 */
const renameInPool = (from: string, to: string) =>
  Effect.uninterruptible(inPool<void>("rename", from, (done) => Fs.rename(from, to, (cause) => done(cause))))

/** A directory has to be opened for its fsync, so this too may have to wait for a file descriptor. */
const syncDirectoryInPool = (path: string) => {
  const openAndSync = Effect.tryPromise({ try: () => StoreDirectory.sync(path), catch: toOpenFailed })
  return Effect.mapError(retryOnShortage(path, openAndSync), ({ cause }) => ioFailed("sync", path)(cause))
}

const toReadableDirectory = (directory: string): ReadableDirectory => {
  const pathOf = (name: string) => join(directory, name)
  return {
    path: directory,
    list: attemptToOpen("list", directory, () => Fs.readdirSync(directory)),
    read: (name) => inPool<Uint8Array>("read", pathOf(name), (done) => Fs.readFile(pathOf(name), done)),
    openToRead: (name) => openFile(pathOf(name), "r")
  }
}

const toLogDirectory = (directory: string): LogDirectory => {
  const pathOf = (name: string) => join(directory, name)
  /** Set when `lock` has succeeded. Until then, `expectLock` checks nothing. */
  let acquiredLock: DirectoryLock.DirectoryLock | undefined
  /**
   * Throws if the lock file has been removed, or if another process has taken the lock. This store then stops
   * writing into a directory that another process may use. It is called before each change, and after each
   * fsync of a file.
   */
  const expectLock = () => acquiredLock?.expectHeld()
  const afterLockCheck = (operation: string, name: string, change: Effect.Effect<void, StorageError>) =>
    Effect.andThen(attempt(operation, pathOf(name), expectLock), change)
  return {
    ...toReadableDirectory(directory),
    lock: Effect.map(DirectoryLock.acquire(directory), (lock) => {
      acquiredLock = lock
    }),
    sign: (owner) => DirectoryLock.sign(directory, owner),
    create: (name, bytes) => {
      const create = attemptToOpen("open", pathOf(name), () => {
        expectLock()
        return createSparseFile(pathOf(name), bytes)
      })
      return Effect.map(create, (descriptor) =>
        toLogFile(pathOf(name), descriptor, {
          allocated: { sizeBytes: bytes, allocatedBytes: 0 },
          unsyncedBytes: 0,
          expectLock
        })
      )
    },
    open: (name) => openFile(pathOf(name), "r+", expectLock),
    rename: (from, to) => afterLockCheck("rename", from, renameInPool(pathOf(from), pathOf(to))),
    remove: (name) =>
      afterLockCheck("remove", name, LargeFiles.remove(pathOf(name), ioFailed("remove", pathOf(name)))),
    // An error is ignored, because not every file system supports `statfs`. If the disk itself has failed,
    // the next write reports that.
    space: attempt("statfs", directory, () => {
      const stats = Fs.statfsSync(directory)
      return {
        volumeBytes: stats.blocks * stats.bsize,
        freeBytes: freeBytesOf(stats),
        freeingBytes: LargeFiles.freeingBytes(directory)
      }
    }).pipe(Effect.orElseSucceed(() => ({ volumeBytes: 0, freeBytes: Infinity }))),
    sync: syncDirectoryInPool(directory)
  }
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
const openFile = (path: string, flags: string, expectLock: () => void = () => undefined) =>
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

  const writeSync = (parts: ReadonlyArray<Uint8Array>, position: number): void => {
    expectLock()
    const bytes = lengthOf(parts)
    const end = position + bytes
    const zeros = zerosAfter({ allocatedBytes, sizeBytes }, end, bytes)
    const startMillis = performance.now()
    writeAll(descriptor, zeros.byteLength === 0 ? parts : [...parts, zeros], position)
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
    read: (position, bytes, into = allocateUninitialized(bytes)) =>
      readUpTo(path, descriptor, position, into.subarray(0, bytes)),
    truncate: (bytes) =>
      attempt("truncate", path, () => {
        expectLock()
        Fs.ftruncateSync(descriptor, bytes)
      }),
    write: (parts, position) => attempt("write", path, () => writeSync(parts, position)),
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
 * reading a file's status makes its next fsync take 1.5 times as long (ext4 on Linux 6.13).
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
  position: number,
  buffer: Uint8Array
) {
  let filledBytes = 0
  while (filledBytes < buffer.byteLength) {
    const from = filledBytes
    const readBytes = yield* inPool<number>("read", path, (done) =>
      Fs.read(descriptor, buffer, from, buffer.byteLength - from, position + from, done)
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
const writeAll = (descriptor: number, parts: ReadonlyArray<Uint8Array>, position: number): void => {
  let unwritten = parts
  let nextPosition = position
  while (unwritten.length > 0) {
    const writtenBytes = Fs.writevSync(descriptor, unwritten, nextPosition)
    nextPosition += writtenBytes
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
// takes 1.4 times as long if it has to allocate blocks. So a small write that reaches unallocated space is
// followed by zeros, which allocate the blocks for the next writes too. See docs/decisions/log-on-disk.md.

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

// Shortages. Opening a file fails if the process or the host is out of file descriptors or memory for a
// moment, for example because many clients have connected. Nothing has happened to the file, so it is safe to
// try again.

const shortageCodes: ReadonlyArray<string | undefined> = ["EMFILE", "ENFILE", "ENOMEM"]

/**
 * `syncDirectoryInPool` both opens and fsyncs, and the fsync can fail with ENOMEM too. It must not be
 * retried, because after a failed fsync the kernel may treat pages as written that are not on the disk.
 */
const isShortage = (cause: unknown): boolean =>
  shortageCodes.includes(errnoOf(cause)) && (cause as NodeJS.ErrnoException).syscall !== "fsync"

// Together, these make the retries last for a minute.
export const backoffMillis = 100
export const maxRetries = 600

/** Carries the system's error through the retries, which need its code. Afterwards it becomes `IoFailed`. */
class OpenFailed extends Data.TaggedError("OpenFailed")<{ readonly cause: unknown }> {}

const toOpenFailed = (cause: unknown) => new OpenFailed({ cause })

/**
 * Runs `open`, and retries it during a shortage, with one warning at the beginning. The pauses can be
 * interrupted even in an uninterruptible region, such as the acquisition of a resource.
 */
const retryOnShortage = <A>(
  path: string,
  open: Effect.Effect<A, OpenFailed>
): Effect.Effect<A, OpenFailed> => {
  const tryOpen = (retries: number): Effect.Effect<A, OpenFailed> =>
    Effect.catchIf(
      open,
      ({ cause }) => isShortage(cause) && retries < maxRetries,
      ({ cause }) => {
        const warnOnce = retries === 0 ? warnOfShortage(path, cause) : Effect.void
        const pause = Effect.interruptible(Effect.sleep(backoffMillis))
        return Effect.andThen(warnOnce, Effect.andThen(pause, tryOpen(retries + 1)))
      }
    )
  return tryOpen(0)
}

const warnOfShortage = (path: string, cause: unknown) =>
  Effect.logWarning(`${path} cannot be opened right now. Retrying: ${errnoMessage(cause)}`)
