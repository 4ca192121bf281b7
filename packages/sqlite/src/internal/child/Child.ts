/**
 * Starts a child process for long SQL, or to prewarm a database. `node:sqlite` cannot interrupt a statement,
 * and a thread cannot be stopped within one, but a process can be killed.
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
  /** `SpaceGuard` has ended it. */
  readonly isOutOfSpace?: boolean
}> {}

/** A call has thrown in the child, which goes on running. `errcode` is SQLite's. */
export class CallFailed extends Data.TaggedError("CallFailed")<{
  readonly message: string
  readonly errcode: number | undefined
  readonly isResultTooLarge: boolean
}> {}

export interface Child {
  /** Only one call may run at a time. Its interruption kills the process. */
  readonly call: <Name extends keyof Calls>(
    name: Name,
    ...request: Parameters<Calls[Name]>
  ) => Effect.Effect<ReturnType<Calls[Name]>, CallFailed | ChildEnded>
  readonly isRunning: () => boolean
  /** The CPU time that the process had used when it last reported. It is 0 until the first call has ended. */
  readonly cpuMillis: () => number
  /**
   * Brings `cpuMillis` up to date, also during a call. It waits for as long as the process gets no CPU time.
   */
  readonly updateCpuMillis: Effect.Effect<void>
}

/** The program is too long for a command line on Windows, so it comes as the first message. */
const bootstrap = 'process.once("message", ([url]) => import(url))'

/** What Node itself may need. The child gets neither the application's secrets nor its `NODE_OPTIONS`. */
const inherited = /^(LD_LIBRARY_PATH|DYLD_\w+|WINE\w*)$/

/**
 * On Linux this is the running binary, even if a release or a package manager has replaced or deleted its
 * file.
 */
const findBinary = (): string =>
  process.platform === "linux" && process.getBuiltinModule("node:fs").existsSync("/proc/self/exe")
    ? "/proc/self/exe"
    : process.execPath

/** SIGUSR1 would open a debugger. The last argument is for the operator who lists the processes. */
const args = ["--no-warnings", "--disable-sigusr1", "-e", bootstrap, "effect-raft-sql"]

const spawn = () => {
  if (process.getBuiltinModule("node:sea").isSea())
    throw new Error("a single executable application cannot run another program")
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => inherited.test(name)))
  return process.getBuiltinModule("node:child_process").spawn(findBinary(), args, {
    argv0: process.execPath,
    // A release may have deleted this process's working directory.
    cwd: process.getBuiltinModule("node:path").parse(process.execPath).root,
    stdio: ["pipe", "pipe", "pipe", "ipc"],
    serialization: "advanced",
    env: { ...env, ELECTRON_RUN_AS_NODE: "1" },
    windowsHide: true
  })
}

/** On Linux, this line changes whenever the process computes or reads a page. */
const readUsage = (pid: number) =>
  Effect.try(() => process.getBuiltinModule("node:fs").readFileSync(`/proc/${pid}/stat`, "utf8"))

/** Node hangs at its start if it cannot create all of its threads. On a slow host it still makes progress. */
const failIfStalled = Effect.fnUntraced(function* (pid: number) {
  let [idleSeconds, previous] = [0, ""]
  for (let seconds = 0; seconds < 60 && idleSeconds < 5; seconds++) {
    // The child needs real time, however fast a test moves its clock.
    const untilMillis = stopwatch.now() + 900
    while (stopwatch.now() < untilMillis) yield* Effect.sleep("1 second")
    const usage = yield* Effect.orElseSucceed(readUsage(pid), () => undefined)
    idleSeconds = usage === previous ? idleSeconds + 1 : 0
    previous = usage ?? ""
  }
  return yield* new ChildEnded({ message: "it hung at its start; check the limit of processes and threads" })
})

/**
 * The process is killed when the Scope closes. It also ends when its parent does. Paths in its calls must be
 * absolute.
 */
export const start = Effect.gen(function* () {
  const ended = yield* Deferred.make<never, ChildEnded>()
  let reply = yield* Deferred.make<Reply, ChildEnded>()
  let cpuReported = yield* Deferred.make<void>()
  let [lastId, cpuMillis, stderr] = [0, 0, ""]
  const receive = (message: unknown): void => {
    if (!Predicate.hasProperty(message, "id") || message.id !== lastId) return
    cpuMillis = (message as Reply).cpuMillis
    Deferred.doneUnsafe(reply, Effect.succeed(message as Reply))
  }
  const receiveCpuMillis = (lines: Buffer): void => {
    cpuMillis = Math.max(cpuMillis, Number.parseFloat(lines.toString()) || 0)
    Deferred.doneUnsafe(cpuReported, Effect.void)
  }
  const end = (message: string): void => {
    // A thread can end a process only with a signal, so there is no exit code. Its standard error is all that
    // tells why.
    const isOutOfSpace = stderr.includes(SpaceGuard.lastWords)
    const failure = Effect.fail(new ChildEnded({ message, isOutOfSpace }))
    Deferred.doneUnsafe(ended, failure)
    Deferred.doneUnsafe(reply, failure)
  }
  const open = () => {
    const started = spawn()
    started.stderr?.on("data", (text: Buffer) => (stderr = (stderr + text.toString()).slice(-2000)))
    started.stdout?.on("data", receiveCpuMillis)
    started.stdin?.on("error", () => started.kill("SIGKILL"))
    started.on("message", receive)
    // A process that exists may still hold its files, so only "close" ends it.
    started.on("error", ({ message }) => (started.pid === undefined ? end(message) : started.kill("SIGKILL")))
    return started.on("close", (code, signal) => {
      const said = /^\w*Error\b.{0,200}/m.exec(stderr)?.[0]
      end(`it exited with ${signal ?? `code ${code}`}${said === undefined ? "" : `: ${said}`}`)
    })
  }
  const kill = (started: ReturnType<typeof spawn>) =>
    Effect.suspend(() => {
      if (started.pid !== undefined) started.kill("SIGKILL")
      return Effect.exit(Deferred.await(ended))
    })
  const started = yield* Effect.acquireRelease(
    Effect.try({ try: open, catch: (cause) => new ChildEnded({ message: ErrorText.messageOf(cause) }) }),
    kill
  )
  if (started.pid === undefined) return yield* Deferred.await(ended)

  const send = (name: string, request?: unknown) =>
    Effect.suspend(() => {
      if (Deferred.isDoneUnsafe(ended)) return Deferred.await(ended)
      reply = Deferred.makeUnsafe()
      started.send([name, request, ++lastId])
      return Deferred.await(reply)
    }).pipe(Effect.onInterrupt(() => kill(started)))

  const hello = yield* Effect.raceFirst(send(ProgramUrls.child), failIfStalled(started.pid))
  // Except on Linux, a package manager may have replaced the binary since this process started.
  if (!("value" in hello) || hello.value !== process.versions["sqlite"])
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
      started.stdin?.write("?")
      return Deferred.await(cpuReported)
    })
  }
  return child
})
