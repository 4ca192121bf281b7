/**
 * The program of the worker thread that `Thread.ts` starts. It holds one connection to a database. Each
 * request names one of the functions in `calls`, and the reply has what that function has returned or
 * thrown.
 *
 * The program is bundled into a string (see `ProgramUrls.ts`), so neither it nor what it imports may use a
 * value of another package.
 */
import type { DatabaseSync, SQLInputValue } from "node:sqlite"

export interface WorkerData {
  readonly path: string
  /**
   * One integer in shared memory. The main thread sets it to 1 to interrupt a copy, and to 0 before each
   * request.
   */
  readonly interrupted: Int32Array
}

type SqliteError = Error & { readonly code?: string; readonly errcode?: number }

const threads = process.getBuiltinModule("node:worker_threads")
const sqlite = process.getBuiltinModule("node:sqlite")
const fs = process.getBuiltinModule("node:fs")
const { interrupted, path } = threads.workerData as WorkerData
const port = threads.parentPort!

/** SQLITE_ERROR, the code of an error in a statement, such as an unknown function. */
const statementErrorCode = 1
/** SQLITE_IOERR and SQLITE_FULL. */
const failedWriteCodes = new Set([10, 13])

/** How long a statement waits for a lock that another connection holds. */
const busyTimeoutMillis = 10_000

/** Set by `open`, which is the first call. No other call follows if it fails. */
let db: DatabaseSync
/** Set once `exec` has met an I/O error or a full disk, for example in a checkpoint. See `close`. */
let hasWriteFailed = false

const open = (): void => {
  db = new sqlite.DatabaseSync(path, { timeout: busyTimeoutMillis })
}

const exec = (script: string): void => {
  try {
    db.exec(script)
  } catch (cause) {
    // The low byte of an extended result code is the primary code.
    const primaryCode = ((cause as SqliteError).errcode ?? 0) & 0xff
    if (failedWriteCodes.has(primaryCode)) hasWriteFailed = true
    throw cause
  }
}

const get = (text: string, values: Array<SQLInputValue>) => db.prepare(text).get(...values)

/**
 * Copies the database into `target` in steps of `stepBytes`. It fsyncs between the steps, because one large
 * fsync would stall those of the log. Throws if it is interrupted, or if fewer than `floorBlocks` are free.
 */
const copy = async (target: string, stepBytes: number, floorBlocks: number): Promise<void> => {
  const file = fs.openSync(target, "r+")
  const afterStep = () => {
    if (Atomics.load(interrupted, 0) === 1) throw new Error("interrupted")
    fs.fdatasyncSync(file)
    if (fs.statfsSync(target).bavail < floorBlocks)
      throw new Error("the disk has become too full for a copy of the database; free up space")
  }
  try {
    const pageBytes = get("PRAGMA page_size", [])!["page_size"] as number
    await sqlite.backup(db, target, { rate: stepBytes / pageBytes, progress: afterStep })
  } finally {
    fs.closeSync(file)
  }
}

/**
 * Returns the first finding of SQLite's `quick_check`, or "ok". The caller looks only for damaged pages.
 *
 * SQLite cannot compile the check if the schema calls a function that this connection lacks. So we define
 * each such function as a stub, and try again. If the check fails with any other error in the statement, the
 * result is that error's message.
 */
const check = (): string => {
  // A violated CHECK constraint is not a damaged page, so these need not be evaluated.
  db.exec("PRAGMA ignore_check_constraints = ON")
  const stubbedFunctions = new Set<string>()
  while (true) {
    try {
      return get("PRAGMA quick_check(1)", [])!["quick_check"] as string
    } catch (cause) {
      const { errcode, message } = cause as SqliteError
      if (errcode !== statementErrorCode) throw cause
      // SQLite names the function only in its message.
      const name = /^unknown function: (.+)\(\)$/.exec(message)?.[1]
      if (name === undefined || stubbedFunctions.has(name)) return message
      stubbedFunctions.add(name)
      db.function(name, { deterministic: true, varargs: true }, () => null)
    }
  }
}

/**
 * Closes the connection. After a failed write, it makes sure that the WAL stays on the disk.
 *
 * The last connection to close runs a checkpoint, and then deletes the WAL. If an earlier checkpoint has
 * failed, this one would continue it without writing its earlier pages again, although the WAL has their only
 * durable copy. A read-only connection leaves the WAL alone, so we open one and close it last.
 */
const close = (): void => {
  const reader = hasWriteFailed
    ? new sqlite.DatabaseSync(path, { readOnly: true, timeout: busyTimeoutMillis })
    : undefined
  // A connection takes no lock on the database until its first read.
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
    // A posted `Error` would lose its codes, so it is sent as a plain object.
    const { code, errcode, message } = cause as SqliteError
    port.postMessage({ id, error: { message, code, errcode } })
  }
}

port.on("message", (request: Request) => void answer(request))
