/**
 * The program of the worker thread that `Thread.ts` starts. It holds one connection to a database.
 *
 * It is bundled into a string (see `ProgramUrls.ts`), so neither it nor what it imports may use a value of
 * another package.
 */
import type { DatabaseSync, SQLInputValue } from "node:sqlite"

export interface WorkerData {
  readonly path: string
  /** Shared with the main thread, which stores 1 in it to interrupt a copy. */
  readonly interrupted: Int32Array
}

type SqliteError = Error & { readonly code?: string; readonly errcode?: number }

const threads = process.getBuiltinModule("node:worker_threads")
const sqlite = process.getBuiltinModule("node:sqlite")
const fs = process.getBuiltinModule("node:fs")
const { interrupted, path } = threads.workerData as WorkerData
const port = threads.parentPort!

/** SQLITE_IOERR and SQLITE_FULL. */
const failedWriteCodes = new Set([10, 13])

/** `open` is the first call, and no other follows if it fails. */
let db: DatabaseSync
let hasWriteFailed = false

const open = (): void => {
  db = new sqlite.DatabaseSync(path, { timeout: 10_000 })
}

const exec = (script: string): void => {
  try {
    db.exec(script)
  } catch (cause) {
    if (failedWriteCodes.has(((cause as SqliteError).errcode ?? 0) & 0xff)) hasWriteFailed = true
    throw cause
  }
}

const get = (text: string, values: Array<SQLInputValue>) => db.prepare(text).get(...values)

const copy = async (target: string, stepBytes: number, reserveBytes: number): Promise<void> => {
  const file = fs.openSync(target, "r+")
  const progress = () => {
    if (Atomics.load(interrupted, 0) === 1) throw new Error("interrupted")
    fs.fdatasyncSync(file)
    const { bavail, blocks, bsize } = fs.statfsSync(target)
    if (blocks > 0 && bavail * bsize < reserveBytes)
      throw new Error("the disk has become too full for a copy of the database; free up space")
  }
  try {
    const pageBytes = get("PRAGMA page_size", [])!["page_size"] as number
    await sqlite.backup(db, target, { rate: stepBytes / pageBytes, progress })
  } finally {
    fs.closeSync(file)
  }
}

const check = (): string => {
  db.exec("PRAGMA ignore_check_constraints = ON")
  const stubs = new Set<string>()
  while (true) {
    try {
      return get("PRAGMA quick_check(1)", [])!["quick_check"] as string
    } catch (cause) {
      const { errcode, message } = cause as SqliteError
      if (errcode !== 1) throw cause
      // SQLite names the function only in its message.
      const name = /^unknown function: (.+)\(\)$/.exec(message)?.[1]
      if (name === undefined || stubs.has(name)) return message
      stubs.add(name)
      db.function(name, { deterministic: true, varargs: true }, () => null)
    }
  }
}

/**
 * The last connection to close would finish a failed checkpoint without writing its earlier pages again, and
 * then delete the WAL, which has their only durable copy. A read-only one leaves the WAL alone.
 */
const close = (): void => {
  const reader = hasWriteFailed
    ? new sqlite.DatabaseSync(path, { readOnly: true, timeout: 10_000 })
    : undefined
  reader?.exec("PRAGMA schema_version")
  db.close()
  reader?.close()
}

const calls = { open, exec, get, copy, check, close }

export type Calls = typeof calls

type Request = [id: number, name: keyof Calls, ...values: Array<never>]

const answer = async ([id, name, ...values]: Request): Promise<void> => {
  const call: (...values: Array<never>) => unknown = calls[name]
  try {
    port.postMessage({ id, value: await call(...values) })
  } catch (cause) {
    const { code, errcode, message } = cause as SqliteError
    port.postMessage({ id, error: { message, code, errcode } })
  }
}

port.on("message", (request: Request) => void answer(request))
