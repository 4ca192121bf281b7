/**
 * Starts and controls the child process of one node of a local cluster, for `Cluster`. `NodeSpawn.ts` says
 * what the process runs.
 *
 * No node may outlive the CLI, even if the CLI is killed with SIGKILL and can't clean up. So a node's
 * standard input is a pipe from this process, and the node stops when that pipe closes. A paused node could
 * not notice that, so each pause also starts a _guard_: a tiny process that resumes the node when this
 * process has exited.
 *
 * Windows has no signals, and can only terminate a process abruptly. There, closing the pipe takes the place
 * of SIGTERM.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as ChildProcess from "effect/process/ChildProcess"
import type { ChildProcessHandle, ChildProcessSpawner } from "effect/process/ChildProcessSpawner"
import type { NodePlan } from "./ClusterPlan.ts"
import { linesOf, spawn, type StartOptions, stopTimeoutMillis } from "./NodeSpawn.ts"

/** How a process exited. */
export interface Ending {
  /**
   * The exit code, or the name of the signal that killed the process. If there is neither, for example
   * because the process could not be spawned, it is the text of the error.
   */
  readonly by: number | string
  /**
   * The last line of its log that is not part of a stack trace. After a failure, that is usually the error.
   */
  readonly lastOutput: string
}

export interface NodeProcess {
  readonly pid: number
  /** Waits until the node is ready. If the process exits before that, this waits forever. */
  readonly ready: Effect.Effect<void>
  /** Waits until the process has exited and its output has been read. */
  readonly ended: Effect.Effect<Ending>
  /**
   * Sends a signal and waits until the process has exited. SIGKILL follows after {@link stopTimeoutMillis}.
   */
  readonly kill: (signal: "SIGTERM" | "SIGKILL") => Effect.Effect<void>
  /** Freezes the process with SIGSTOP. */
  readonly pause: Effect.Effect<void>
  /** Continues a paused process. */
  readonly resume: Effect.Effect<void>
}

/** Whether the platform has signals. Without them, a process cannot be paused. */
export const hasSignals = process.platform !== "win32"

/**
 * Spawns the node's process, without waiting until it is ready. The process is stopped when the Scope closes.
 */
export const start = Effect.fnUntraced(function* (options: StartOptions) {
  // Completing this Deferred closes the node's standard input.
  const inputClosed = yield* Deferred.make<void>()
  const { handle, output, ready } = yield* spawn(options, Deferred.await(inputClosed))
  const logFiber = yield* appendToLog(output, options.node).pipe(
    Effect.annotateLogs({ fiber: `log of ${options.node.id}` }),
    Effect.forkScoped
  )
  const scope = yield* Effect.scope
  const context = yield* Effect.context<ChildProcessSpawner>()

  /** The Scope of the guard of the latest pause. Closing it stops the guard. */
  let guardScope: Scope.Closeable | undefined
  const pause = Effect.gen(function* () {
    // The guard starts first, so that it is already there if this process is killed right after the SIGSTOP.
    guardScope = yield* Scope.fork(scope)
    yield* Effect.provideContext(Scope.provide(startGuard(handle.pid), guardScope), context)
    yield* sendSignal(handle.pid, "SIGSTOP")
  })
  const resume = Effect.andThen(
    sendSignal(handle.pid, "SIGCONT"),
    Effect.suspend(() => (guardScope === undefined ? Effect.void : Scope.close(guardScope, Exit.void)))
  )

  /** Asks the node to stop by closing its input, and waits for its exit. Returns `None` if that times out. */
  const closeInput = Deferred.succeed(inputClosed, undefined).pipe(
    Effect.andThen(exitOf(handle)),
    Effect.timeoutOption(stopTimeoutMillis)
  )
  /**
   * Whether `kill` has terminated the process on Windows. The exit code is then 1, as after a failure, so
   * `ended` needs this flag to report a kill.
   */
  let wasTerminated = false
  const kill = Effect.fnUntraced(function* (killSignal: "SIGTERM" | "SIGKILL") {
    if (!hasSignals && killSignal === "SIGTERM") {
      const hasExited = Option.isSome(yield* closeInput)
      if (hasExited) return
    }
    wasTerminated = !hasSignals
    // A paused process would not handle SIGTERM.
    yield* resume
    yield* Effect.ignore(handle.kill({ killSignal, forceKillAfter: stopTimeoutMillis }))
  })

  // This finalizer runs before the spawner's own, which sends SIGTERM. A paused process must be resumed to
  // handle that signal. On Windows, the signal would terminate the node, so it first gets the chance to stop
  // in order.
  yield* Effect.addFinalizer(() => (hasSignals ? resume : closeInput))
  return {
    pid: handle.pid,
    ready,
    ended: Effect.all({
      by: Effect.map(exitOf(handle), (by) => (wasTerminated ? "SIGKILL" : by)),
      lastOutput: Fiber.join(logFiber)
    }),
    kill,
    pause,
    resume
  } satisfies NodeProcess
})

/**
 * Spawns the guard for the paused process `pid`. The guard's standard input is a pipe that closes when this
 * process exits, and the guard then sends SIGCONT. If the guard can't be spawned, that is only logged.
 */
const startGuard = (pid: number) =>
  ChildProcess.make(
    process.execPath,
    ["-e", `process.stdin.on("close", () => process.kill(${pid}, "SIGCONT")).resume()`],
    {
      stdin: Stream.never,
      stdout: "ignore",
      stderr: "ignore"
    }
  ).pipe(
    Effect.catch(({ message }) =>
      Effect.logWarning(`If this process is killed, process ${pid} will keep running: ${message}`)
    )
  )

/** Sends a signal, and ignores the error if the process has already exited. */
const sendSignal = (pid: number, name: "SIGSTOP" | "SIGCONT") =>
  Effect.ignore(Effect.try(() => process.kill(pid, name)))

/**
 * Matches the lines that follow the message of an uncaught error: indented ones, a closing brace, empty ones,
 * and the version that Node.js prints last.
 */
const stackTraceLine = /^(\s|}|$|Node\.js v)/

/**
 * Appends the output to the node's log file until the output ends, and returns `Ending.lastOutput`. An error
 * only causes a warning.
 */
const appendToLog = Effect.fnUntraced(function* (output: ChildProcessHandle["all"], node: NodePlan) {
  const fs = yield* FileSystem.FileSystem
  const encoder = new TextEncoder()
  let lastMessage = ""
  yield* linesOf(output).pipe(
    Stream.map((line) => {
      if (!stackTraceLine.test(line)) lastMessage = line.replace(/^effect-raft: /, "")
      return encoder.encode(`${line}\n`)
    }),
    Stream.run(fs.sink(node.logFile, { flag: "a" })),
    Effect.catch((error) => Effect.logWarning(`The log of ${node.id} is incomplete: ${error.message}`))
  )
  return lastMessage
})

/**
 * Waits for the process to exit, and returns `Ending.by`. If a signal has killed the process, the spawner
 * fails instead of returning a code, and the signal's name has to be taken from the text of the error.
 */
const exitOf = (handle: ChildProcessHandle): Effect.Effect<number | string> =>
  handle.exitCode.pipe(
    Effect.map((code): number | string => code),
    Effect.catch((error) => Effect.succeed(/SIG[A-Z0-9]+/.exec(String(error.cause))?.[0] ?? error.message))
  )

/** Describes an ending for the user, such as "killed by SIGKILL" or "exited with code 1: …". */
export const describe = ({ by, lastOutput }: Ending): string => {
  if (typeof by === "string") return `killed by ${by}`
  return lastOutput === "" || by === 0 ? `exited with code ${by}` : `exited with code ${by}: ${lastOutput}`
}
