/**
 * Starts and controls the child process of one node of a local cluster, for `Cluster`. The process runs
 * either `effect-raft serve` or a user's _program_, which is the file given to `up --program`.
 *
 * No node may outlive the CLI, even if the CLI is killed with SIGKILL and can't clean up. So a node's
 * standard input is a pipe from this process, and the node stops when that pipe closes. A paused node could
 * not notice that, so each pause also starts a _guard_: a tiny process that resumes the node when this
 * process has exited.
 *
 * Windows has no signals, and can only terminate a process abruptly. There, closing the pipe takes the place
 * of SIGTERM.
 */
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import type * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import type * as PlatformError from "effect/PlatformError"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Host from "effect/net/Host"
import * as ChildProcess from "effect/process/ChildProcess"
import type { ChildProcessHandle, ChildProcessSpawner } from "effect/process/ChildProcessSpawner"
import * as TlsFlags from "../flags/TlsFlags.ts"
import type { ClusterPlan, NodePlan } from "./ClusterPlan.ts"
import * as Ports from "./Ports.ts"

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

/** The time limit for an orderly stop. */
const stopTimeoutMillis = 5_000

/** The beginning of the line that `effect-raft serve` prints to standard output when its node is ready. */
export const readyPrefix = (nodeId: string): string => `node ${nodeId} ready:`

/** A user's program, which runs in place of `serve`. */
export interface Program {
  readonly file: string
  /** The Raft options that every node gets, as `config` in `RAFT_OPTIONS`. */
  readonly config: RaftConfig
}

/** Which node of a plan to start, and what it runs. */
export interface StartOptions {
  readonly cluster: ClusterPlan
  readonly node: NodePlan
  /** Additional flags for `effect-raft serve`, or a user's program to run instead. */
  readonly command: ReadonlyArray<string> | Program
  /** Whether the node is to join an existing cluster, instead of being one of its bootstrap members. */
  readonly join?: boolean
  /**
   * The ids of the nodes to which this node must drop its messages: first the current list, and then each new
   * one. A program ignores it.
   */
  readonly cut: Stream.Stream<ReadonlyArray<string>>
}

/**
 * Spawns the node's process, without waiting until it is ready. The process is stopped when the Scope closes.
 */
export const start = Effect.fnUntraced(function* (options: StartOptions) {
  const { command } = options
  // Completing this Deferred closes the node's standard input.
  const inputClosed = yield* Deferred.make<void>()
  const { handle, output, ready } = yield* "file" in command
    ? startProgram(options, command, Deferred.await(inputClosed))
    : startServe(options, command, Deferred.await(inputClosed))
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

/** Spawns `effect-raft serve`. Its log is its standard error, and it reports readiness on standard output. */
const startServe = Effect.fnUntraced(function* (
  options: StartOptions,
  flags: ReadonlyArray<string>,
  inputClosed: Effect.Effect<void>
) {
  const handle = yield* serveCommand(options, flags, inputClosed)
  const ready = yield* Deferred.make<void>()
  // Standard output is read to its end, also after the node is ready, because a full pipe would block the
  // node.
  yield* linesOf(handle.stdout).pipe(
    Stream.filter((line) => line.startsWith(readyPrefix(options.node.id))),
    Stream.runForEach(() => Deferred.succeed(ready, undefined)),
    Effect.ignore,
    Effect.annotateLogs({ fiber: `output of ${options.node.id}` }),
    Effect.forkScoped
  )
  return { handle, output: handle.stderr, ready: Deferred.await(ready) }
})

/**
 * The command line of `effect-raft serve` for a node. It uses the same Node.js and the same CLI script as
 * this process.
 */
const serveCommand = (
  { cluster, cut, join = false, node }: StartOptions,
  flags: ReadonlyArray<string>,
  inputClosed: Effect.Effect<void>
) =>
  ChildProcess.make(
    process.execPath,
    [
      process.argv[1]!,
      "serve",
      ...["--cluster-name", cluster.clusterName],
      ...["--node-id", node.id],
      ...["--directory", node.directory],
      ...["--listen", Host.formatHostPort(node.peer)],
      ...["--http", Host.formatHostPort(node.http)],
      ...["--clients", Host.formatHostPort(node.clients)],
      ...["--etcd", Host.formatHostPort(node.etcd)],
      ...(join
        ? ["--join"]
        : cluster.nodes.flatMap(({ id, peer }) => ["--member", `${id}=${Host.formatHostPort(peer)}`])),
      "--link-faults-from-stdin",
      ...flags
    ],
    {
      // TLS settings and `RAFT_OPTIONS` in the user's environment are meant for some other cluster, so the
      // node must not inherit them.
      env: { ...environmentWith(process.env), ...TlsFlags.withoutVariables, RAFT_OPTIONS: undefined },
      extendEnv: true,
      // With `--link-faults-from-stdin`, the node reads each new `cut` list as a line of JSON.
      stdin: Stream.encodeText(
        Stream.map(Stream.interruptWhen(cut, inputClosed), (nodes) => `${JSON.stringify(nodes)}\n`)
      ),
      stdout: "pipe",
      stderr: "pipe",
      forceKillAfter: stopTimeoutMillis
    }
  )

/**
 * A module that Node.js loads before a user's program, so that the program stops when its standard input
 * closes. It runs the program's SIGTERM handlers, or exits if there are none.
 *
 * Worker threads and forked children inherit the `--import` flag, so the module does nothing in them. A
 * forked child is recognized by `process.send`.
 */
const stopWhenInputCloses = `data:text/javascript,${encodeURIComponent(`
import { isMainThread } from "node:worker_threads"
if (isMainThread && process.send === undefined)
  process.stdin.on("close", () => process.emit("SIGTERM", "SIGTERM") || process.exit()).resume().unref()`)}`

/**
 * Spawns a user's program, and passes it the node's options in environment variables. A program has no etcd
 * API, so the plan's etcd port is given to its web server. Both of its outputs go to the log. It need not
 * print a line when it is ready, so it counts as ready once its admin API answers.
 */
const startProgram = Effect.fnUntraced(function* (
  { cluster, join, node }: StartOptions,
  { config, file }: Program,
  inputClosed: Effect.Effect<void>
) {
  const members = Object.fromEntries(cluster.nodes.map(({ id, peer }) => [id, Host.formatHostPort(peer)]))
  const options: NodeRaft.Options = {
    clusterName: cluster.clusterName,
    nodeId: node.id,
    ...(join === true ? { join, address: Host.formatHostPort(node.peer) } : { members }),
    directory: node.directory,
    http: Host.formatHostPort(node.http),
    clients: Host.formatHostPort(node.clients),
    config
  }
  const handle = yield* ChildProcess.make(process.execPath, ["--import", stopWhenInputCloses, file], {
    env: {
      RAFT_OPTIONS: JSON.stringify(options),
      PORT: `${node.etcd.port}`,
      SERVERS: cluster.nodes.map(({ etcd }) => Ports.urlOf(etcd)).join(",")
    },
    extendEnv: true,
    stdin: Stream.drain(Stream.fromEffect(inputClosed)),
    forceKillAfter: stopTimeoutMillis
  })
  // The client is imported lazily, because `serve` imports this module for `readyPrefix`, and a node should
  // not have to load the client.
  const ready = Effect.flatMap(
    Effect.promise(() => import("../client/Operator.ts")),
    ({ statusAt }) =>
      Effect.repeat(statusAt(node.url), {
        until: (status) => status !== undefined,
        schedule: Schedule.spaced("100 millis")
      })
  )
  return { handle, output: handle.all, ready: Effect.asVoid(ready) }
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

const linesOf = (bytes: Stream.Stream<Uint8Array, PlatformError.PlatformError>) =>
  Stream.splitLines(Stream.decodeText(bytes))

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

/**
 * The variables that tune the memory of a node's process, to be added to the environment `given`. With a
 * single malloc arena for all threads, a node starts faster. With a smaller young generation in V8, a busy
 * node uses less memory (docs/decisions/start-and-memory.md). Settings in `given` take priority.
 */
export const environmentWith = (given: Readonly<Record<string, string | undefined>>) => ({
  MALLOC_ARENA_MAX: given["MALLOC_ARENA_MAX"] ?? "1",
  // If an option occurs twice, the last one counts, so the user's options come last.
  NODE_OPTIONS: `--max-semi-space-size=8 ${given["NODE_OPTIONS"] ?? ""}`.trimEnd()
})
