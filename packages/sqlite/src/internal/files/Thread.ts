/**
 * A connection to a database file in a worker thread of its own. `node:sqlite` is synchronous, so
 * `Generation` and `Copies` use such a connection for work that is slow or waits for an fsync, such as
 * checkpoints, copies and integrity checks. The thread runs `ThreadProgram.ts`.
 *
 * If the thread itself fails or exits, the current call and all later ones fail with `IoFailed`.
 */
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
 * Options that keep the thread independent of the application's folder, which a deployment may have replaced
 * since this process started:
 *
 * - Without the empty `env`, the thread would load the modules that `NODE_OPTIONS` preloads.
 * - Node asks for the working directory when a thread starts, and fails if that has been deleted, unless the
 *   loader of `--require` has asked first. So we preload a built-in module.
 */
const isolationOptions = { env: {}, execArgv: ["--require", "node:fs"] }

/** What a call in the thread has returned, or what it has thrown. */
type Reply = { readonly value?: unknown; readonly error?: unknown }
type Row = Readonly<Record<string, SQLOutputValue>>

/**
 * One call runs at a time. An interruption waits for the current call, because `node:sqlite` cannot abort a
 * statement. Only `copy` ends early, after its current step.
 */
export interface Thread {
  readonly exec: (script: string) => Effect.Effect<void, StorageError>
  readonly get: (
    text: string,
    ...values: Array<SQLInputValue>
  ) => Effect.Effect<Row | undefined, StorageError>
  /**
   * Copies the database, as the open transaction sees it, into an existing empty file. Fails if the free
   * space falls below the disk reserve, which is kept for the log.
   */
  readonly copy: (target: string) => Effect.Effect<void, StorageError>
  /**
   * Reads all pages, and describes the first damage to their structure, if there is any.
   *
   * SQLite's check looks at the structure first, and then at the rows. We ignore its findings about rows,
   * because they may depend on the state machine's own SQL functions, and would be the same on every node.
   */
  readonly findDamage: Effect.Effect<string | undefined, StorageError>
}

/** Extracts the finding from a report of damaged pages, which begins with "*** in database main ***". */
const structuralDamage = /^\*\*\* in database.*\n(.*)/

/**
 * Starts a thread and opens the database in it. When the Scope closes, the connection is closed and the
 * thread ends.
 */
export const open = Effect.fnUntraced(function* (path: string) {
  const { Worker } = process.getBuiltinModule("node:worker_threads")
  const interrupted = new Int32Array(new SharedArrayBuffer(4))
  const workerData: WorkerData = { path, interrupted }
  const mutex = yield* Semaphore.make(1)
  /** Completed with an error when the thread has failed or exited. */
  const ended = yield* Deferred.make<Reply>()
  /** The reply to the latest request. Before the first request, `ended` stands in for it. */
  let currentReply = ended
  /** The id of the latest request, which the thread repeats in its reply. */
  let currentId = 0

  // Node and instrumentation libraries post messages from the thread too. If we took one of them for a reply,
  // it would look like a missing row, and a healthy database would be reported as damaged.
  const onMessage = (message: unknown) => {
    if (Predicate.hasProperty(message, "id") && message.id === currentId)
      Deferred.doneUnsafe(currentReply, Effect.succeed(message as Reply))
  }
  // A failure of the thread says nothing about the database. So we keep only the text of the cause, and drop
  // any code that `toStorageError` could take for damage.
  const onThreadEnded = (cause: unknown) => {
    const error = new Error(`a worker thread has failed: ${messageOf(cause)}`)
    for (const waiting of [currentReply, ended]) Deferred.doneUnsafe(waiting, Effect.succeed({ error }))
  }
  // The listeners are added without a yield in between, because an "error" event without a listener would end
  // the process.
  const start = () =>
    new Worker(new URL(ProgramUrls.thread), { workerData, ...isolationOptions })
      .on("message", onMessage)
      .on("messageerror", onThreadEnded)
      .on("error", onThreadEnded)
      .on("exit", () => onThreadEnded("it has exited"))
  const worker = yield* Effect.acquireRelease(
    Effect.try({ try: start, catch: toStorageError("starting a thread", path) }),
    (started) => Effect.promise(() => started.terminate())
  )

  const send = (...request: Array<unknown>): Effect.Effect<Reply> =>
    Effect.uninterruptibleMask((restore) => {
      if (Deferred.isDoneUnsafe(ended)) return Deferred.await(ended)
      currentReply = Deferred.makeUnsafe()
      const awaitReply = Deferred.await(currentReply)
      Atomics.store(interrupted, 0, 0)
      currentId += 1
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- not a window
      worker.postMessage([currentId, ...request])
      // After an interruption, ask the thread to stop, and hold the mutex until it has replied.
      return Effect.onInterrupt(restore(awaitReply), () => {
        Atomics.store(interrupted, 0, 1)
        return awaitReply
      })
    }).pipe(Semaphore.withPermit(mutex))

  /** Calls the function `name` of `ThreadProgram.ts`. `operation` says in an error what has failed. */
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
    copy: (target) =>
      Effect.flatMap(Disk.space(target), ({ toFloorBlocks }) =>
        call("copy", "copy", target, Disk.stepBytes, toFloorBlocks(diskReserveBytes))
      ),
    findDamage: Effect.map(call("check", "check"), (report) => structuralDamage.exec(report)?.[1])
  }
  return thread
})
