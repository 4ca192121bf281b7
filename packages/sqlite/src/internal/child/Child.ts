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
import { stopwatch } from "../sql/Stopwatch.ts"
import type { Calls, Reply } from "./main.ts"
import * as SpaceGuard from "./SpaceGuard.ts"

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
    const spawned = spawn()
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

  const killAndWait = (spawned: ReturnType<typeof spawn>) =>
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

  // The first request is not a call. In place of a name it has the URL of the program, which `bootstrap`
  // imports. The program replies with its version of SQLite.
  const firstReply = yield* Effect.raceFirst(send(ProgramUrls.child), failIfStalled(subprocess.pid))
  // Except on Linux (see `findBinary`), a package manager may have replaced Node since this process started.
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

/** How many characters of the standard error are kept. */
const maxStderrLength = 2000

/** Adds the first line of `stderr` that looks like an error, such as "TypeError: …", if there is one. */
const describeExit = (code: number | null, signal: string | null, stderr: string): string => {
  const exit = `it exited with ${signal ?? `code ${code}`}`
  const errorLine = /^\w*Error\b.{0,200}/m.exec(stderr)?.[0]
  return errorLine === undefined ? exit : `${exit}: ${errorLine}`
}

/**
 * The script with which the child process starts. The program's URL can contain the whole program, which is
 * too long for a command line on Windows. So the URL comes in the first message.
 */
const bootstrap = 'process.once("message", ([url]) => import(url))'

/**
 * By default, SIGUSR1 would make Node open a debugger. The last argument has no effect, but identifies the
 * process to an operator who lists the processes.
 */
const nodeArguments = ["--no-warnings", "--disable-sigusr1", "-e", bootstrap, "effect-raft-sql"]

/**
 * The environment variables that Node itself may need in order to start. The child process gets no others, so
 * it sees neither the application's secrets nor its `NODE_OPTIONS`.
 */
const inheritedVariables = /^(LD_LIBRARY_PATH|DYLD_\w+|WINE\w*)$/

const spawn = () => {
  if (process.getBuiltinModule("node:sea").isSea())
    throw new Error("a single executable application cannot run another program")
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => inheritedVariables.test(name))
  )
  return process.getBuiltinModule("node:child_process").spawn(findBinary(), nodeArguments, {
    argv0: process.execPath,
    // The deployment of a new release may have deleted this process's working directory.
    cwd: process.getBuiltinModule("node:path").parse(process.execPath).root,
    stdio: ["pipe", "pipe", "pipe", "ipc"],
    // Unlike JSON, this can send the bigints and blobs in statements and rows.
    serialization: "advanced",
    // If the binary is Electron, this variable makes it behave like Node.
    env: { ...env, ELECTRON_RUN_AS_NODE: "1" },
    windowsHide: true
  })
}

/**
 * The path of Node's binary. On Linux, `/proc/self/exe` is the binary that this process runs, even if a
 * deployment or a package manager has since replaced or deleted its file.
 */
const findBinary = (): string =>
  process.platform === "linux" && process.getBuiltinModule("node:fs").existsSync("/proc/self/exe")
    ? "/proc/self/exe"
    : process.execPath

/** The longest that a child process may take to start. */
const maxStartSeconds = 60

/** A starting child process that makes no progress for this long is considered to hang. */
const maxIdleSeconds = 5

/** `failIfStalled` counts a second only if at least this much real time has passed. */
const minRealMillisPerSecond = 900

/**
 * Fails if a starting process seems to hang, and never succeeds. Node hangs at its start if it cannot create
 * all of its threads. On Linux, we can tell that from a slow host, where the process still makes progress.
 * Elsewhere only `maxStartSeconds` applies.
 */
const failIfStalled = Effect.fnUntraced(function* (pid: number) {
  let idleSeconds = 0
  let previousUsage = ""
  for (let seconds = 0; seconds < maxStartSeconds && idleSeconds < maxIdleSeconds; seconds++) {
    // A test may move Effect's clock much faster than real time, but the child process needs real time to
    // start. So this sleeps until the real clock has advanced too.
    const untilMillis = stopwatch.now() + minRealMillisPerSecond
    while (stopwatch.now() < untilMillis) yield* Effect.sleep("1 second")
    // If the usage cannot be read, it equals no string, so the process does not count as idle.
    const usage = yield* Effect.orElseSucceed(readUsage(pid), () => undefined)
    idleSeconds = usage === previousUsage ? idleSeconds + 1 : 0
    previousUsage = usage ?? ""
  }
  return yield* new ChildEnded({ message: "it hung at its start; check the limit of processes and threads" })
})

/** Linux's counters for a process, as a line of text that changes whenever it computes or reads a page. */
const readUsage = (pid: number) =>
  Effect.try(() => process.getBuiltinModule("node:fs").readFileSync(`/proc/${pid}/stat`, "utf8"))
