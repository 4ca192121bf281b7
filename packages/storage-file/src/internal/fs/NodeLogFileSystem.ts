/**
 * `LogFileSystem` with the files of Node.
 *
 * Writes go to the page cache, which takes microseconds, so they run on the event loop. Fsyncs run there or
 * in Node's thread pool (`FsyncPolicy`).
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

const attempt = <A>(operation: string, location: string, call: () => A) =>
  Effect.try({ try: call, catch: ioFailed(operation, location) })

/** As {@link attempt}, for calls that need a file descriptor. */
const attemptToOpen = <A>(operation: string, location: string, call: () => A) =>
  Effect.mapError(retry(location, Effect.try({ try: call, catch: toOpenFailed })), ({ cause }) =>
    ioFailed(operation, location)(cause)
  )

/**
 * A call that runs in the thread pool. After an interruption it continues there, which does no harm for an
 * fsync or a read. Without an error, Node and Bun pass `null`, and some calls of Deno `undefined`.
 */
const inPool = <A>(
  operation: string,
  location: string,
  start: (done: (cause: Error | null | undefined, value: A) => void) => void
): Effect.Effect<A, StorageError> =>
  Effect.callback((resume) =>
    start((cause, value) => {
      resume(cause == null ? Effect.succeed(value) : Effect.fail(ioFailed(operation, location)(cause)))
    })
  )

/** A change of names. It cannot be interrupted, because it could then happen after the next operation. */
const renaming = (
  operation: string,
  location: string,
  start: (done: (cause: Error | null | undefined) => void) => void
) => Effect.uninterruptible(inPool<void>(operation, location, (done) => start((cause) => done(cause))))

const openDirectory = Effect.fnUntraced(function* (path: string) {
  const directory = resolve(path)
  yield* Effect.uninterruptible(
    Effect.tryPromise({
      try: () => StoreDirectory.make(directory),
      catch: ioFailed("create the directory", directory)
    })
  )
  return toLogDirectory(directory, { held: undefined })
})

const syncDirectoryInPool = (path: string) =>
  Effect.mapError(
    retry(path, Effect.tryPromise({ try: () => StoreDirectory.sync(path), catch: toOpenFailed })),
    ({ cause }) => ioFailed("sync", path)(cause)
  )

const toReadableDirectory = (directory: string): ReadableDirectory => {
  const at = (name: string) => join(directory, name)
  return {
    path: directory,
    list: attemptToOpen("list", directory, () => Fs.readdirSync(directory)),
    read: (name) => inPool<Uint8Array>("read", at(name), (done) => Fs.readFile(at(name), done)),
    openToRead: (name) => openFile(at(name), "r")
  }
}

/** The lock of a directory and of those below it. */
interface Lock {
  held: DirectoryLock.DirectoryLock | undefined
}

const toLogDirectory = (directory: string, lock: Lock): LogDirectory => {
  const at = (name: string) => join(directory, name)
  /** Checked before each change and after each fsync of a file, see DirectoryLock. */
  const expectLock = () => lock.held?.expectHeld()
  const changingNames = (operation: string, name: string, change: Effect.Effect<void, StorageError>) =>
    Effect.andThen(attempt(operation, at(name), expectLock), change)
  return {
    ...toReadableDirectory(directory),
    lock: Effect.map(DirectoryLock.acquire(directory), (acquired) => void (lock.held = acquired)),
    sign: (owner) => DirectoryLock.sign(directory, owner),
    create: (name, bytes) =>
      Effect.map(
        attemptToOpen("open", at(name), () => {
          expectLock()
          return makeFile(at(name), bytes)
        }),
        (descriptor) =>
          toLogFile(at(name), descriptor, {
            allocated: { sizeBytes: bytes, allocatedBytes: 0 },
            unsyncedBytes: 0,
            expectLock
          })
      ),
    open: (name) => openFile(at(name), "r+", expectLock),
    rename: (from, to) =>
      changingNames(
        "rename",
        from,
        renaming("rename", at(from), (done) => Fs.rename(at(from), at(to), done))
      ),
    remove: (name) =>
      changingNames("remove", name, LargeFiles.remove(at(name), ioFailed("remove", at(name)))),
    // Not every file system has `statfs`. If the disk itself has failed, the next write reports that.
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

/** Creates a file of this size without allocated blocks, readable only for this user. */
const makeFile = (path: string, bytes: number): number => {
  const descriptor = Fs.openSync(path, "wx+", 0o600)
  try {
    Fs.ftruncateSync(descriptor, bytes)
    return descriptor
  } catch (cause) {
    Fs.closeSync(descriptor)
    // Otherwise the next attempt would fail.
    Fs.rmSync(path)
    throw cause
  }
}

/** An earlier process may have left unsynced data. */
const unknownBytes = Number.POSITIVE_INFINITY

const openFile = (path: string, flags: string, expectLock: () => void = () => undefined) =>
  attemptToOpen("open", path, () => {
    const descriptor = Fs.openSync(path, flags)
    return toLogFile(path, descriptor, {
      allocated: allocatedRangeOf(Fs.fstatSync(descriptor)),
      unsyncedBytes: unknownBytes,
      expectLock
    })
  })

const unitOfBlocksBytes = 512

/** A log is written from its start, so its allocated blocks are contiguous. */
const allocatedRangeOf = ({ blocks, size }: Fs.Stats): AllocatedRange => ({
  sizeBytes: size,
  allocatedBytes: Math.min(size, blocks * unitOfBlocksBytes)
})

interface LogFileOptions {
  readonly allocated: AllocatedRange
  readonly unsyncedBytes: number
  /** Throws if another process may use the directory. */
  readonly expectLock: () => void
}

/** Longer than it takes to copy the largest write, or than a CPU limit stops the process. */
const blockedWriteMillis = 200

const toLogFile = (path: string, descriptor: number, options: LogFileOptions): LogFile => {
  const { expectLock, allocated } = options
  const { sizeBytes } = allocated
  let { allocatedBytes } = allocated
  let { unsyncedBytes } = options
  const writeAtOnce = (parts: ReadonlyArray<Uint8Array>, position: number): void => {
    expectLock()
    const bytes = lengthOf(parts)
    const end = position + bytes
    const zeros = zerosAfter({ allocatedBytes, sizeBytes }, end, bytes)
    const startMillis = performance.now()
    writeAll(descriptor, zeros.byteLength === 0 ? parts : [...parts, zeros], position)
    // A write usually ends in the page cache, but on a frozen volume it blocks.
    const millis = performance.now() - startMillis
    if (millis >= blockedWriteMillis) Fiber.getCurrent()?.getRef(OnBlockingFsync)(millis)
    allocatedBytes = Math.max(allocatedBytes, end + zeros.byteLength)
    unsyncedBytes += bytes + zeros.byteLength
  }
  const expectLockAndName = makeExpectLockAndName(path, descriptor, expectLock)
  // Closing a removed file may free its blocks, which for a large one would block the event loop.
  const close =
    sizeBytes < LargeFiles.largeFileBytes
      ? attempt("close", path, () => Fs.closeSync(descriptor))
      : Effect.ensuring(
          inPool<void>("close", path, (done) => Fs.close(descriptor, (cause) => done(cause))),
          LargeFiles.hold(path)
        )
  return {
    sizeBytes: attempt("look at", path, () => Fs.fstatSync(descriptor).size),
    read: (position, bytes, into = unfilled(bytes)) =>
      readUpTo(path, descriptor, position, into.subarray(0, bytes)),
    truncate: (bytes) =>
      attempt("truncate", path, () => {
        expectLock()
        Fs.ftruncateSync(descriptor, bytes)
      }),
    write: (parts, position) => attempt("write", path, () => writeAtOnce(parts, position)),
    sync: Effect.suspend(() => {
      const bytes = unsyncedBytes
      unsyncedBytes = 0
      return Effect.andThen(fsync(path, descriptor, bytes), expectLockAndName)
    }),
    close: Effect.catch(close, (error) => Effect.logWarning("A log file could not be closed", error))
  }
}

/**
 * A removed file can still be written to, and is lost when the process ends. So the log checks that its file
 * was not removed, but only this often, because reading a file's status makes its next fsync take 1.5 times
 * as long (ext4 on Linux 6.13).
 */
const nameCheckMillis = 100

/**
 * Run it after each fsync of the file. It always checks the lock, and every `nameCheckMillis` that the file
 * was not removed.
 */
const makeExpectLockAndName = (path: string, descriptor: number, expectLock: () => void) => {
  let lookedMillis = Number.NEGATIVE_INFINITY
  return attempt("fsync", path, () => {
    expectLock()
    const nowMillis = performance.now()
    if (nowMillis - lookedMillis < nameCheckMillis) return
    lookedMillis = nowMillis
    if (Fs.fstatSync(descriptor).nlink === 0)
      throw new Error("the file was removed while the node was running")
  })
}

/** All files of this process are expected to be on the same disk. */
const fsyncPolicy = new FsyncPolicy()

const fsync = (path: string, descriptor: number, bytes: number): Effect.Effect<void, StorageError> => {
  const startMillis = performance.now()
  if (fsyncPolicy.mayRunOnEventLoop(bytes)) {
    return attempt("fsync", path, () => {
      Fs.fdatasyncSync(descriptor)
      const millis = performance.now() - startMillis
      fsyncPolicy.ranOnLoop(millis)
      if (millis >= slowMillis) Fiber.getCurrent()?.getRef(OnBlockingFsync)(millis)
    })
  }
  fsyncPolicy.startInPool(bytes)
  return Effect.ensuring(
    inPool<void>("fsync", path, (done) => Fs.fdatasync(descriptor, (cause) => done(cause))),
    Effect.sync(() => fsyncPolicy.endedInPool(performance.now() - startMillis, bytes))
  )
}

/** Without writing zeros first. Not a `Buffer`, because its `slice` does not copy. */
const unfilled = (bytes: number): Uint8Array => new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer)

/** The system may read fewer bytes than requested, so it repeats until the end. */
const readUpTo = Effect.fnUntraced(function* (
  path: string,
  descriptor: number,
  position: number,
  buffer: Uint8Array
) {
  let filled = 0
  while (filled < buffer.byteLength) {
    const from = filled
    const got = yield* inPool<number>("read", path, (done) =>
      Fs.read(descriptor, buffer, from, buffer.byteLength - from, position + from, done)
    )
    if (got === 0) break
    filled += got
  }
  return buffer.subarray(0, filled)
})

/** The system may write fewer bytes than requested. The next write then succeeds or returns the error. */
const writeAll = (descriptor: number, parts: ReadonlyArray<Uint8Array>, position: number): void => {
  let rest = parts
  let at = position
  while (rest.length > 0) {
    const written = Fs.writevSync(descriptor, rest, at)
    at += written
    rest = after(rest, written)
  }
}

const after = (parts: ReadonlyArray<Uint8Array>, bytes: number): ReadonlyArray<Uint8Array> => {
  let left = bytes
  for (const [position, part] of parts.entries()) {
    if (left < part.byteLength) return [part.subarray(left), ...parts.slice(position + 1)]
    left -= part.byteLength
  }
  return []
}

/** The files of this machine, through Node's `fs`. */
export const layer: Layer.Layer<LogFileSystem> = Layer.succeed(
  LogFileSystem,
  LogFileSystem.of({
    openDirectory,
    openReadOnly: (path) => Effect.sync(() => toReadableDirectory(resolve(path)))
  })
)

// Preallocation. A segment has its full size, but its blocks are not allocated. An fsync of newly allocated
// blocks takes 1.4 times as long, so a small write that reaches unallocated space also writes zeros up to the
// next multiple of `chunkBytes`. Large writes do not, because writing their bytes twice would take longer.
// See docs/decisions/log-on-disk.md.

export const chunkBytes = 256 * 1024

const zeros = new Uint8Array(chunkBytes)

/** How far the blocks of a file are allocated. */
export interface AllocatedRange {
  /** The size with which it was created. A file that grows has 0 and gets no zeros. */
  readonly sizeBytes: number
  /** The blocks up to here are allocated, with data or zeros. */
  readonly allocatedBytes: number
}

/**
 * The zeros to write after a write of `bytes` bytes that ends at `end`; empty if the blocks are allocated.
 */
export const zerosAfter = (
  { allocatedBytes, sizeBytes }: AllocatedRange,
  end: number,
  bytes: number
): Uint8Array => {
  const isCovered = end <= allocatedBytes || bytes >= chunkBytes
  const until = isCovered ? end : Math.min(sizeBytes, Math.ceil(end / chunkBytes) * chunkBytes)
  return zeros.subarray(0, Math.max(0, until - end))
}

// Opening a file fails if the process or the machine has too many open files for a moment, for example
// because of many clients. Nothing has happened to the file, so this is retried. A failed write or fsync
// never is.

const codes: ReadonlyArray<string | undefined> = ["EMFILE", "ENFILE", "ENOMEM"]

const isShortage = (cause: unknown): boolean =>
  codes.includes(errnoOf(cause)) && (cause as NodeJS.ErrnoException).syscall !== "fsync"

/** It retries for a minute. */
export const backoffMillis = 100
export const maxRetries = 600

/** A file could not be opened. */
class OpenFailed extends Data.TaggedError("OpenFailed")<{ readonly cause: unknown }> {}

const toOpenFailed = (cause: unknown) => new OpenFailed({ cause })

/**
 * Opens the file at `path`, and retries while there are too many open files. The pauses can always be
 * interrupted.
 */
const retry = <A>(path: string, open: Effect.Effect<A, OpenFailed>): Effect.Effect<A, OpenFailed> => {
  const attempt = (retries: number): Effect.Effect<A, OpenFailed> =>
    Effect.catchIf(
      open,
      ({ cause }) => isShortage(cause) && retries < maxRetries,
      ({ cause }) =>
        Effect.andThen(
          retries === 0 ? warn(path, cause) : Effect.void,
          Effect.andThen(Effect.interruptible(Effect.sleep(backoffMillis)), attempt(retries + 1))
        )
    )
  return attempt(0)
}

const warn = (path: string, cause: unknown) =>
  Effect.logWarning(`${path} cannot be opened right now. Retrying: ${errnoMessage(cause)}`)
