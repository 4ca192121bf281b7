/**
 * The node's side of a child process that runs long SQL. `node:sqlite` cannot interrupt a statement, and not
 * even a worker thread can be stopped within one, but a process can be killed. Slow queries, migrations and
 * `files/Prewarm`, which reads a database into the page cache, each start their own child process.
 *
 * The child's program is `main.ts`. The two processes talk over four channels:
 *
 * - Node's IPC channel carries the calls and their replies.
 * - A byte on the child's standard input asks for its CPU time. A second thread answers, even during a call.
 * - Its standard output has those answers.
 * - Its standard error is used to explain why it has ended.
 *
 * A child process that has ended is not restarted. All further calls fail with `ChildEnded`.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as ProgramUrls from "../ProgramUrls.ts"
import type { Calls, Reply } from "./main.ts"
import * as SpaceGuard from "./SpaceGuard.ts"
import * as Spawn from "./Spawn.ts"

/** The process could not be started, or has ended. */
export class ChildEnded extends Data.TaggedError("ChildEnded")<{
  readonly message: string
  /** Whether `SpaceGuard` has killed the process, because its query was about to fill the disk. */
  readonly isOutOfSpace?: boolean
}> {}

/**
 * A call has thrown in the child process, which keeps running. `errcode` is SQLite's result code, and
 * `isResultTooLarge` says that the exception was a `ResultTooLarge`, whose class is lost on the way here.
 */
export class CallFailed extends Data.TaggedError("CallFailed")<{
  readonly message: string
  readonly errcode: number | undefined
  readonly isResultTooLarge: boolean
}> {}

export interface Child {
  /**
   * Runs one of the `calls` in `main.ts`. Only one call may run at a time. Interrupting it kills the process.
   */
  readonly call: <Name extends keyof Calls>(
    name: Name,
    ...request: Parameters<Calls[Name]>
  ) => Effect.Effect<ReturnType<Calls[Name]>, CallFailed | ChildEnded>
  readonly isRunning: () => boolean
  /**
   * The CPU time that the process had used when it last reported, which it does with each reply to a call and
   * for `updateCpuMillis`. It is 0 until then.
   */
  readonly cpuMillis: () => number
  /**
   * Brings `cpuMillis` up to date, even during a call. It waits for as long as the process gets no CPU time,
   * and forever if the process ends before it has answered, so give it a timeout.
   */
  readonly updateCpuMillis: Effect.Effect<void>
}

/**
 * Starts a child process, and waits until it is ready for calls. The process is killed when the Scope closes,
 * and kills itself if this process ends. Paths in its calls must be absolute, because it has a different
 * working directory.
 */
export const start = Effect.gen(function* () {
  /** Fails when the process has ended, or could not be started. */
  const ended = yield* Deferred.make<never, ChildEnded>()
  /** The reply to the latest request, which has the id `lastId`. Each request replaces it. */
  let reply = yield* Deferred.make<Reply, ChildEnded>()
  /** Completes with the next report of the CPU time. Each `updateCpuMillis` replaces it. */
  let cpuReported = yield* Deferred.make<void>()
  let lastId = 0
  let cpuMillis = 0
  /** The end of what the process has written to its standard error. */
  let stderrTail = ""

  /** Ignores any message but the awaited reply, because Node and instrumentation can send messages too. */
  const onMessage = (message: unknown): void => {
    if (!Predicate.hasProperty(message, "id") || message.id !== lastId) return
    cpuMillis = (message as Reply).cpuMillis
    Deferred.doneUnsafe(reply, Effect.succeed(message as Reply))
  }

  const onCpuReport = (lines: Buffer): void => {
    const reportedMillis = Number.parseFloat(lines.toString()) || 0
    // A reply travels on another channel, so it may already have brought a later value.
    cpuMillis = Math.max(cpuMillis, reportedMillis)
    Deferred.doneUnsafe(cpuReported, Effect.void)
  }

  /** Fails the running call and all later ones. */
  const markEnded = (message: string): void => {
    // `SpaceGuard` runs in a thread, which can end its process only with a signal, and not with an exit code.
    // So only the standard error tells that from a crash.
    const isOutOfSpace = stderrTail.includes(SpaceGuard.outOfSpaceMessage)
    const failure = Effect.fail(new ChildEnded({ message, isOutOfSpace }))
    Deferred.doneUnsafe(ended, failure)
    Deferred.doneUnsafe(reply, failure)
  }

  const spawnAndListen = () => {
    const spawned = Spawn.spawn()
    spawned.stderr?.on("data", (text: Buffer) => {
      stderrTail = (stderrTail + text.toString()).slice(-maxStderrLength)
    })
    spawned.stdout?.on("data", onCpuReport)
    spawned.stdin?.on("error", () => spawned.kill("SIGKILL"))
    spawned.on("message", onMessage)
    spawned.on("error", ({ message }) => {
      // Without a pid, the process was never created. One that exists may still have its files open, so it
      // counts as ended only at "close".
      if (spawned.pid === undefined) markEnded(message)
      else spawned.kill("SIGKILL")
    })
    spawned.on("close", (code, signal) => markEnded(describeExit(code, signal, stderrTail)))
    return spawned
  }

  const killAndWait = (spawned: ReturnType<typeof Spawn.spawn>) =>
    Effect.suspend(() => {
      if (spawned.pid !== undefined) spawned.kill("SIGKILL")
      return Effect.exit(Deferred.await(ended))
    })

  const subprocess = yield* Effect.acquireRelease(
    Effect.try({
      try: spawnAndListen,
      catch: (cause) => new ChildEnded({ message: ErrorText.messageOf(cause) })
    }),
    killAndWait
  )
  // The process could not be created. Node reports the reason later, in an "error" event.
  if (subprocess.pid === undefined) return yield* Deferred.await(ended)

  /** Sends a request, and waits for its reply. */
  const send = (name: string, request?: unknown) =>
    Effect.suspend(() => {
      if (Deferred.isDoneUnsafe(ended)) return Deferred.await(ended)
      reply = Deferred.makeUnsafe()
      lastId += 1
      subprocess.send([name, request, lastId])
      return Deferred.await(reply)
    }).pipe(Effect.onInterrupt(() => killAndWait(subprocess)))

  // The first request is not a call. In place of a name it has the URL of the program, which `Spawn`'s
  // script imports. The program replies with its version of SQLite.
  const firstReply = yield* Effect.raceFirst(
    send(ProgramUrls.child),
    Spawn.failIfStalled(subprocess.pid, hungAtStart)
  )
  // Except on Linux (see `Spawn`), a package manager may have replaced Node since this process started.
  const hasSameSqlite = "value" in firstReply && firstReply.value === process.versions["sqlite"]
  if (!hasSameSqlite)
    return yield* new ChildEnded({
      message: `${process.execPath} now has a different version of SQLite; restart the node`
    })

  const child: Child = {
    call: (name, ...request) =>
      Effect.flatMap(send(name, request[0]), (answer) =>
        "error" in answer ? Effect.fail(new CallFailed(answer.error)) : Effect.succeed(answer.value as never)
      ),
    isRunning: () => !Deferred.isDoneUnsafe(ended),
    cpuMillis: () => cpuMillis,
    updateCpuMillis: Effect.suspend(() => {
      if (Deferred.isDoneUnsafe(ended)) return Effect.void
      cpuReported = Deferred.makeUnsafe()
      subprocess.stdin?.write("?")
      return Deferred.await(cpuReported)
    })
  }
  return child
})

const hungAtStart = () =>
  new ChildEnded({ message: "it hung at its start; check the limit of processes and threads" })

/** How many characters of the standard error are kept. */
const maxStderrLength = 2000

/** Adds the first line of `stderr` that looks like an error, such as "TypeError: …", if there is one. */
const describeExit = (code: number | null, signal: string | null, stderr: string): string => {
  const exit = `it exited with ${signal ?? `code ${code}`}`
  const errorLine = /^\w*Error\b.{0,200}/m.exec(stderr)?.[0]
  return errorLine === undefined ? exit : `${exit}: ${errorLine}`
}
