/**
 * The interface through which a store accesses its files. `effect/FileSystem` is not enough, because it lacks
 * positional and vectored writes, `fdatasync`, and a lock that ends with its process.
 *
 * Every change is visible at once, but a power failure can undo it until it has been fsynced:
 *
 * - A write is durable after `sync` of the file.
 * - The creation, renaming or removal of a file is durable after `sync` of the directory.
 *
 * `NodeLogFileSystem` implements this with real files, and `MemoryLogFileSystem` in memory. No operation of
 * the latter waits, so a test can run a store on it with `Effect.runSync`.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"

/** The file that `LogDirectory.lock` locks. */
export const lockFileName = "store.lock"

/**
 * The file that `LogDirectory.sign` writes. A store is signed only once it has a log, so this file also
 * proves that there was one.
 */
export const ownerFileName = "store.owner"

/** A file that is open for reading. */
export interface ReadableFile {
  readonly sizeBytes: Effect.Effect<number, StorageError>
  /**
   * Reads `bytes` bytes from `offset`, or fewer at the end of the file. With `into`, the result is a view of
   * that buffer. A caller that keeps little of what it reads can then use the same memory for each read.
   */
  readonly read: (offset: number, bytes: number, into?: Uint8Array) => Effect.Effect<Uint8Array, StorageError>
  readonly close: Effect.Effect<void>
}

/** An open file. Only one fiber at a time may write to it. */
export interface LogFile extends ReadableFile {
  /**
   * Writes `parts` one after the other from `offset`. Once this has succeeded, the caller may reuse the
   * buffers.
   */
  readonly write: (parts: ReadonlyArray<Uint8Array>, offset: number) => Effect.Effect<void, StorageError>
  /** Keeps only the first `bytes` bytes. */
  readonly truncate: (bytes: number) => Effect.Effect<void, StorageError>
  /** Makes all writes durable (fdatasync). */
  readonly sync: Effect.Effect<void, StorageError>
}

/** The total length of `parts`. */
export const lengthOf = (parts: ReadonlyArray<Uint8Array>): number => {
  let bytes = 0
  for (const part of parts) bytes += part.byteLength
  return bytes
}

/** A directory for reading. Nothing is changed, and a missing directory is not created. */
export interface ReadableDirectory {
  readonly path: string
  readonly list: Effect.Effect<ReadonlyArray<string>, StorageError>
  /** The whole file. */
  readonly read: (name: string) => Effect.Effect<Uint8Array, StorageError>
  /** The open file stays readable after it is removed. */
  readonly openToRead: (name: string) => Effect.Effect<ReadableFile, StorageError>
}

/** The directory of a store. Names are plain file names. */
export interface LogDirectory extends ReadableDirectory {
  /**
   * Locks the directory until the Scope closes or the process exits. Fails with `StoreLocked` if another
   * store has the lock. If the lock file is removed in the meantime, or another process takes the lock (see
   * `DirectoryLock`), every later change and every fsync of a file fails.
   */
  readonly lock: Effect.Effect<void, StorageError, Scope.Scope>
  /** Records who holds the lock, so that the `StoreLocked` error of another store can name the holder. */
  readonly sign: (owner: string) => Effect.Effect<void, StorageError>
  /** Creates a file of `bytes` zeros. Its blocks need not be allocated yet. Fails if the name exists. */
  readonly create: (name: string, bytes: number) => Effect.Effect<LogFile, StorageError>
  /** Opens an existing file for reading and writing. */
  readonly open: (name: string) => Effect.Effect<LogFile, StorageError>
  /** Replaces the file `to`, if there is one. On Windows, that fails while the file `to` is open. */
  readonly rename: (from: string, to: string) => Effect.Effect<void, StorageError>
  readonly remove: (name: string) => Effect.Effect<void, StorageError>
  /**
   * The size of the volume, and its free space. They are 0 and `Infinity` if the file system does not report
   * them. `freeingBytes` are not free yet, but will be soon, because they belong to removed files (see
   * `LargeFiles`).
   */
  readonly space: Effect.Effect<{
    readonly volumeBytes: number
    readonly freeBytes: number
    readonly freeingBytes?: number
  }>
  /** Makes it durable which files the directory contains, and under which names. */
  readonly sync: Effect.Effect<void, StorageError>
}

/** Opens a file for reading while `use` runs. */
export const useFile = <A, E>(
  directory: ReadableDirectory,
  name: string,
  use: (file: ReadableFile) => Effect.Effect<A, E>
): Effect.Effect<A, E | StorageError> =>
  Effect.acquireUseRelease(directory.openToRead(name), use, (file) => file.close)

/** The service that opens the directories of stores. */
export class LogFileSystem extends Context.Service<
  LogFileSystem,
  {
    /** Opens a directory. A missing one is created durably. */
    readonly openDirectory: (path: string) => Effect.Effect<LogDirectory, StorageError>
    /** Opens an existing directory for reading. */
    readonly openReadOnly: (path: string) => Effect.Effect<ReadableDirectory, StorageError>
  }
>()("@effect-raft/storage-file/LogFileSystem") {}
