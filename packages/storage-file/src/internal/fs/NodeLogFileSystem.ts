/**
 * Implements `LogFileSystem` with real files, through the `fs` module of Node.js. This file has the
 * operations on a directory, and `NodeLogFile` those on an open file.
 *
 * A failed system call becomes a `StorageError` with the reason `IoFailed`. A write or an fsync is never
 * retried. But most calls that open a file are, if they fail for lack of descriptors or memory (see
 * `FileCalls`).
 */
import * as Fs from "node:fs"
import { join, resolve } from "node:path"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { toDiskSpace } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as DirectoryLock from "./DirectoryLock.ts"
import { attempt, attemptToOpen, attemptToOpenAsync, inPool } from "./FileCalls.ts"
import { ioFailed } from "./FileErrors.ts"
import * as LargeFiles from "./LargeFiles.ts"
import { type LogDirectory, LogFileSystem, type ReadableDirectory } from "./LogFileSystem.ts"
import * as NodeLogFile from "./NodeLogFile.ts"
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

/**
 * A rename cannot be interrupted. It would continue in the pool, and could take effect after the caller's
 * next operation.
 */
const renameInPool = (from: string, to: string) =>
  Effect.uninterruptible(inPool<void>("rename", from, (done) => Fs.rename(from, to, (cause) => done(cause))))

const toReadableDirectory = (directory: string): ReadableDirectory => {
  const pathOf = (name: string) => join(directory, name)
  return {
    path: directory,
    list: attemptToOpen("list", directory, () => Fs.readdirSync(directory)),
    read: (name) => inPool<Uint8Array>("read", pathOf(name), (done) => Fs.readFile(pathOf(name), done)),
    openToRead: (name) => NodeLogFile.open(pathOf(name), "r")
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
    create: (name, bytes) => NodeLogFile.create(pathOf(name), bytes, expectLock),
    open: (name) => NodeLogFile.open(pathOf(name), "r+", expectLock),
    rename: (from, to) => afterLockCheck("rename", from, renameInPool(pathOf(from), pathOf(to))),
    remove: (name) =>
      afterLockCheck("remove", name, LargeFiles.remove(pathOf(name), ioFailed("remove", pathOf(name)))),
    // An error is ignored, because not every file system supports `statfs`. If the disk itself has failed,
    // the next write reports that.
    space: attempt("statfs", directory, () => {
      const { capacityBytes, freeBytes } = toDiskSpace(Fs.statfsSync(directory))
      return { volumeBytes: capacityBytes, freeBytes, freeingBytes: LargeFiles.freeingBytes(directory) }
    }).pipe(Effect.orElseSucceed(() => ({ volumeBytes: 0, freeBytes: Infinity }))),
    // A directory has to be opened for its fsync, so this too may have to wait for a file descriptor.
    sync: attemptToOpenAsync("sync", directory, () => StoreDirectory.sync(directory))
  }
}
