/** Errors of SQLite and of the file system as messages for operators, with what to do. */
import { DamagedStore, IoFailed, StorageError } from "@effect-raft/core/RaftStorage"
import { errnoOf, freeBytesOf } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"

const fullDisk = "the disk is full; free up space"
const diskError = "the disk reports an error; check it, its free space and the limits of this process"

/** By errno, or by SQLite's primary result code. */
const explanations: Readonly<Record<string | number, string>> = {
  ENOSPC: "the disk is full; free up space or inodes",
  EROFS: "the file system is mounted read-only; the kernel's log says whether a disk error has caused that",
  EACCES: "permission denied; check owner and permissions",
  EMFILE: "this process has too many open files; raise its limit",
  EDQUOT: "the disk quota is used up; free up space",
  EIO: diskError,
  5: "another process is writing to the database; stop that process",
  10: diskError,
  13: fullDisk,
  14: "it or a temporary file cannot be opened; check owner and permissions, and the limit of open files"
}

/** SQLITE_READONLY and SQLITE_CANTOPEN, for which SQLite does not pass on the system's error. */
const vagueCodes: ReadonlyArray<unknown> = [8, 14]

/** Looks for the reason why no file can be created beside the database. */
const diagnose = (database: string): string | undefined => {
  const fs = process.getBuiltinModule("node:fs")
  const directory = process.getBuiltinModule("node:path").dirname(database)
  try {
    fs.accessSync(directory, fs.constants.W_OK)
    if (fs.existsSync(database)) fs.accessSync(database, fs.constants.W_OK)
    fs.opendirSync(directory).closeSync()
    const stats = fs.statfsSync(directory)
    if (stats.files > 0 && stats.ffree === 0) return "the file system has no free inodes; remove files"
    return freeBytesOf(stats) < 1024 * 1024 ? fullDisk : undefined
  } catch (cause) {
    return explanations[codeOf(cause) ?? ""]
  }
}

/** SQLITE_CORRUPT and SQLITE_NOTADB. */
const damageCodes: ReadonlyArray<unknown> = [11, 26]

/** SQLite's primary result code, or the system's name of an error, such as `ENOENT`. */
const codeOf = (cause: unknown): number | string | undefined => {
  if (Predicate.hasProperty(cause, "errcode") && Predicate.isNumber(cause.errcode))
    return cause.errcode & 0xff
  return errnoOf(cause)
}

export const messageOf = (cause: unknown): string =>
  Predicate.hasProperty(cause, "message") ? String(cause.message) : String(cause)

export const ioFailed = (operation: string, location: string, detail: string): StorageError =>
  new StorageError({ reason: new IoFailed({ operation, location, detail }) })

export const damaged = (location: string, detail: string): StorageError =>
  new StorageError({ reason: new DamagedStore({ location, offset: 0, detail }) })

export const toStorageError =
  (operation: string, location: string) =>
  (cause: unknown): StorageError => {
    if (cause instanceof StorageError) return cause
    const [code, message] = [codeOf(cause), messageOf(cause)]
    if (damageCodes.includes(code)) return damaged(location, `SQLite reports "${message}" (here or later)`)
    const explanation =
      (vagueCodes.includes(code) ? diagnose(location) : undefined) ?? explanations[code ?? ""]
    return ioFailed(operation, location, explanation === undefined ? message : `${explanation} (${message})`)
  }

export const isDamage = (cause: unknown): boolean => damageCodes.includes(codeOf(cause))

/** Whether SQLite could not read this node's copy, so that another node may well answer. */
export const isUnreadable = (cause: unknown): boolean => [10, ...damageCodes].includes(codeOf(cause))

/** SQLITE_FULL. */
export const isFullDisk = (cause: unknown): boolean => codeOf(cause) === 13

/** A synchronous call of SQLite. */
export const attempt = <A>(
  operation: string,
  location: string,
  run: () => A
): Effect.Effect<A, StorageError> => Effect.try({ try: run, catch: toStorageError(operation, location) })
