/**
 * The file operations of the store that `effect/FileSystem` does not have: positional and vectored writes,
 * `fdatasync`, and a lock that ends with its process.
 *
 * A write is visible at once and durable after `sync` of the file. A new, changed or removed name is durable
 * after `sync` of the directory. `NodeLogFileSystem` uses real files. If no operation waits, as in
 * `MemoryLogFileSystem`, the store can be run with `Effect.runSync`.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"

/** The file that `LogDirectory.lock` locks. */
export const lockFileName = "store.lock"

/** The file that `LogDirectory.sign` writes. If it exists, there was a log. */
export const ownerFileName = "store.owner"

/** A file that is open for reading. */
export interface ReadableFile {
  readonly sizeBytes: Effect.Effect<number, StorageError>
  /**
   * Reads `bytes` bytes from `offset`, fewer at the end of the file. With `into`, it reads into that buffer,
   * so that a caller that keeps little of what it reads needs no new memory for each read.
   */
  readonly read: (offset: number, bytes: number, into?: Uint8Array) => Effect.Effect<Uint8Array, StorageError>
  readonly close: Effect.Effect<void>
}

/** An open file. Only one fiber at a time may write to it. */
export interface LogFile extends ReadableFile {
  /** Writes `parts` one after the other from `offset`. The caller may reuse them after this has succeeded. */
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
   * Fails with `StoreLocked` if another store has the lock. It is released when the Scope closes or the
   * process exits. If another process gets it in spite of that, every later change and every fsync of a file
   * fails.
   */
  readonly lock: Effect.Effect<void, StorageError, Scope.Scope>
  /** Stores the name of the lock's owner, for the message of `StoreLocked`. */
  readonly sign: (owner: string) => Effect.Effect<void, StorageError>
  /** Creates a file of `bytes` zeros. Its blocks need not be allocated yet. Fails if the name exists. */
  readonly create: (name: string, bytes: number) => Effect.Effect<LogFile, StorageError>
  readonly open: (name: string) => Effect.Effect<LogFile, StorageError>
  /** Replaces an existing file with the new name. On Windows that fails if the existing file is open. */
  readonly rename: (from: string, to: string) => Effect.Effect<void, StorageError>
  readonly remove: (name: string) => Effect.Effect<void, StorageError>
  /**
   * The size of the volume, and its free space. They are 0 and `Infinity` if the file system reports none.
   * `freeingBytes` belong to removed files, and will be free in a moment.
   */
  readonly space: Effect.Effect<{
    readonly volumeBytes: number
    readonly freeBytes: number
    readonly freeingBytes?: number
  }>
  /** Makes all names durable. */
  readonly sync: Effect.Effect<void, StorageError>
}

/** Opens a file for reading while `use` runs. */
export const useFile = <A, E>(
  directory: ReadableDirectory,
  name: string,
  use: (file: ReadableFile) => Effect.Effect<A, E>
): Effect.Effect<A, E | StorageError> =>
  Effect.acquireUseRelease(directory.openToRead(name), use, (file) => file.close)

/** The directories with logs: real ones, or those of a test. */
export class LogFileSystem extends Context.Service<
  LogFileSystem,
  {
    /** Opens a directory. A missing one is created durably. */
    readonly openDirectory: (path: string) => Effect.Effect<LogDirectory, StorageError>
    /** Opens an existing directory for reading. */
    readonly openReadOnly: (path: string) => Effect.Effect<ReadableDirectory, StorageError>
  }
>()("@effect-raft/storage-file/LogFileSystem") {}
