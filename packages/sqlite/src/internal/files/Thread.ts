/** A connection to a database in a thread of its own, for everything that is slow or waits for an fsync. */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { diskReserveBytes } from "@effect-raft/core/unstable"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Semaphore from "effect/Semaphore"
import type { SQLInputValue, SQLOutputValue } from "node:sqlite"
import * as ProgramUrls from "../ProgramUrls.ts"
import * as Disk from "./Disk.ts"
import { messageOf, toStorageError } from "./FileErrors.ts"
import type { Calls, WorkerData } from "./ThreadProgram.ts"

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
  const workerData: WorkerData = { path, interrupted }
  const mutex = yield* Semaphore.make(1)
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
    new Worker(new URL(ProgramUrls.thread), { workerData, ...surroundings })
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
    }).pipe(Semaphore.withPermit(mutex))

  const call = <Name extends keyof Calls>(
    operation: string,
    name: Name,
    ...values: Parameters<Calls[Name]>
  ) =>
    Effect.flatMap(send(name, ...values), ({ error, value }) =>
      error === undefined
        ? Effect.succeed(value as Awaited<ReturnType<Calls[Name]>>)
        : Effect.fail(toStorageError(operation, path)(error))
    )

  yield* Effect.acquireRelease(call("open", "open"), () => Disk.orWarn(call("close", "close")))
  const thread: Thread = {
    exec: (script) => call("SQLite", "exec", script),
    get: (text, ...values) => call("SQLite", "get", text, values),
    copy: (target) => call("copy", "copy", target, Disk.stepBytes, diskReserveBytes),
    findDamage: Effect.map(call("check", "check"), (found) => /^\*\*\* in database.*\n(.*)/.exec(found)?.[1])
  }
  return thread
})
