/** A connection to a database in a thread of its own, for everything that is slow or waits for an fsync. */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { diskReserveBytes } from "@effect-raft/core/unstable"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Semaphore from "effect/Semaphore"
import type { SQLInputValue, SQLOutputValue } from "node:sqlite"
import * as Disk from "./Disk.ts"
import { messageOf, toStorageError } from "./FileErrors.ts"

/** Text and not a module, so that it works wherever a bundler puts this package. */
const program = `
  const { parentPort, workerData: { path, interrupted } } = process.getBuiltinModule("node:worker_threads")
  const { backup, DatabaseSync } = process.getBuiltinModule("node:sqlite")
  const fs = process.getBuiltinModule("node:fs")
  let db
  let hasWriteFailed = false
  const calls = {
    open: () => void (db = new DatabaseSync(path, { timeout: 10000 })),
    exec: (script) => db.exec(script),
    get: (text, values) => db.prepare(text).get(...values),
    copy: async (target, stepBytes, reserveBytes) => {
      const file = fs.openSync(target, "r+")
      const progress = () => {
        if (Atomics.load(interrupted, 0) === 1) throw new Error("interrupted")
        fs.fdatasyncSync(file)
        const { bavail, blocks, bsize } = fs.statfsSync(target)
        if (blocks > 0 && bavail * bsize < reserveBytes)
          throw new Error("the disk has become too full for a copy of the database; free up space")
      }
      try {
        await backup(db, target, { rate: stepBytes / db.prepare("PRAGMA page_size").get().page_size, progress })
      } finally {
        fs.closeSync(file)
      }
    },
    check: () => {
      db.exec("PRAGMA ignore_check_constraints = ON")
      for (const stubs = new Set(); ; ) {
        try {
          return db.prepare("PRAGMA quick_check(1)").get().quick_check
        } catch (error) {
          if (error.errcode !== 1) throw error
          // SQLite names the function only in its message.
          const name = /^unknown function: (.+)\\(\\)$/.exec(error.message)?.[1]
          if (name === undefined || stubs.has(name)) return error.message
          stubs.add(name)
          db.function(name, { deterministic: true, varargs: true }, () => null)
        }
      }
    },
    // The last connection to close would finish a failed checkpoint without writing its earlier pages again,
    // and then delete the WAL, which has their only durable copy. A read-only one leaves the WAL alone.
    close: () => {
      const reader = hasWriteFailed ? new DatabaseSync(path, { readOnly: true, timeout: 10000 }) : undefined
      reader?.exec("PRAGMA schema_version")
      db?.close()
      reader?.close()
    }
  }
  parentPort.on("message", async ([id, name, ...values]) => {
    try {
      parentPort.postMessage({ id, value: await calls[name](...values) })
    } catch ({ message, code, errcode }) {
      // SQLITE_IOERR and SQLITE_FULL
      if (name === "exec" && [10, 13].includes(errcode & 255)) hasWriteFailed = true
      parentPort.postMessage({ id, error: { message, code, errcode } })
    }
  })`

/** With `eval`, Node would need the working directory to name the program. */
const programUrl = new URL(`data:text/javascript,${encodeURIComponent(program)}`)

/**
 * A thread loads nothing from the application's folder, which a release may have replaced: without `env` it
 * would run the preloads in `NODE_OPTIONS`. Node also asks for the working directory when a thread starts,
 * and fails if that has been deleted, unless the loader of `--require` has asked first. So a built-in module
 * is preloaded.
 */
const surroundings = { env: {}, execArgv: ["--require", "node:fs"] }

type Reply = { readonly value?: unknown; readonly error?: unknown }
type Row = Readonly<Record<string, SQLOutputValue>>

/** One call runs at a time. Interruption waits for the current statement, because SQLite cannot abort it. */
export interface Thread {
  readonly exec: (script: string) => Effect.Effect<void, StorageError>
  readonly get: (
    text: string,
    ...values: Array<SQLInputValue>
  ) => Effect.Effect<Row | undefined, StorageError>
  /**
   * Copies the database, as the open transaction sees it, into an existing empty file. Fails when the disk is
   * down to its reserve.
   */
  readonly copy: (target: string) => Effect.Effect<void, StorageError>
  /**
   * Reads all pages, and says what is wrong with their structure. SQLite checks that first. Its later
   * findings are about rows, may need the machine's own functions, and would be the same on every node.
   */
  readonly findDamage: Effect.Effect<string | undefined, StorageError>
}

export const open = Effect.fnUntraced(function* (path: string) {
  const { Worker } = process.getBuiltinModule("node:worker_threads")
  const interrupted = new Int32Array(new SharedArrayBuffer(4))
  const turn = yield* Semaphore.make(1)
  const ended = yield* Deferred.make<Reply>()
  let reply = ended
  let lastId = 0
  // Node and instrumentation post messages too. As a reply, one of them would look like a missing row, and so
  // like damage.
  const receive = (message: unknown) => {
    if (Predicate.hasProperty(message, "id") && message.id === lastId)
      Deferred.doneUnsafe(reply, Effect.succeed(message as Reply))
  }
  // Only the text is kept, because a failure of the thread itself says nothing about the database.
  const end = (cause: unknown) => {
    const error = new Error(`a worker thread has failed: ${messageOf(cause)}`)
    for (const waiting of [reply, ended]) Deferred.doneUnsafe(waiting, Effect.succeed({ error }))
  }
  // The listeners are added in the same step, because an error without a listener would end the process.
  const start = () =>
    new Worker(programUrl, { workerData: { path, interrupted }, ...surroundings })
      .on("message", receive)
      .on("messageerror", end)
      .on("error", end)
      .on("exit", () => end("it has exited"))
  const worker = yield* Effect.acquireRelease(
    Effect.try({ try: start, catch: toStorageError("starting a thread", path) }),
    (started) => Effect.promise(() => started.terminate())
  )

  const send = (...request: Array<unknown>): Effect.Effect<Reply> =>
    Effect.uninterruptibleMask((restore) => {
      if (Deferred.isDoneUnsafe(ended)) return Deferred.await(ended)
      const replied = Deferred.await((reply = Deferred.makeUnsafe()))
      Atomics.store(interrupted, 0, 0)
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- not a window
      worker.postMessage([++lastId, ...request])
      return Effect.onInterrupt(restore(replied), () => {
        Atomics.store(interrupted, 0, 1)
        return replied
      })
    }).pipe(Semaphore.withPermit(turn))

  const call = <A = void>(operation: string, ...request: Array<unknown>) =>
    Effect.flatMap(send(...request), ({ error, value }) =>
      error === undefined ? Effect.succeed(value as A) : Effect.fail(toStorageError(operation, path)(error))
    )

  yield* Effect.acquireRelease(call("open", "open"), () => Disk.orWarn(call("close", "close")))
  const thread: Thread = {
    exec: (script) => call("SQLite", "exec", script),
    get: (text, ...values) => call<Row | undefined>("SQLite", "get", text, values),
    copy: (target) => call("copy", "copy", target, Disk.stepBytes, diskReserveBytes),
    findDamage: Effect.map(
      call<string>("check", "check"),
      (found) => /^\*\*\* in database.*\n(.*)/.exec(found)?.[1]
    )
  }
  return thread
})
