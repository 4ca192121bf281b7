/**
 * The process of a node: `effect-raft serve`, or the program of `up --program`.
 *
 * Its standard input is a pipe from this process, and the node stops when the pipe is closed. So no node
 * continues when this process has exited, even after a SIGKILL. A paused node could not notice that, so a
 * guard continues it then.
 *
 * Windows has no signals, and can only terminate a process. There, closing the pipe takes the place of
 * SIGTERM.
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
  /** The exit code, or the name of the signal that killed it. */
  readonly by: number | string
  /** The last line of its log. */
  readonly lastOutput: string
}

export interface NodeProcess {
  readonly pid: number
  /** Ends when the node is ready; never, if it does not get ready. */
  readonly ready: Effect.Effect<void>
  /** Ends when the process has. */
  readonly ended: Effect.Effect<Ending>
  /** Sends a signal and waits until the process has exited. After {@link stopMillis} it sends SIGKILL. */
  readonly kill: (signal: "SIGTERM" | "SIGKILL") => Effect.Effect<void>
  /** Stops the process where it is, with SIGSTOP. */
  readonly pause: Effect.Effect<void>
  /** Continues a paused process. */
  readonly resume: Effect.Effect<void>
}

/** Without signals, a process cannot be paused. */
export const hasSignals = process.platform !== "win32"

/** The time limit for an orderly stop. */
const stopMillis = 5_000

/** The beginning of the line that a node prints when it is ready. */
export const readyPrefix = (nodeId: string): string => `node ${nodeId} ready:`

/** A user's program, which runs in place of `serve`. */
export interface Program {
  readonly file: string
  /** The option `config` of each node. */
  readonly config: RaftConfig
}

/** A node of the plan, and what every node runs. */
export interface StartOptions {
  readonly cluster: ClusterPlan
  readonly node: NodePlan
  /** The flags of `serve`, or a program. */
  readonly command: ReadonlyArray<string> | Program
  /** The node is not a member yet. */
  readonly join?: boolean
  /** The nodes to which its messages get lost, now and after every change. */
  readonly cut: Stream.Stream<ReadonlyArray<string>>
}

/** Starts the node. It is stopped when the scope closes. */
export const start = Effect.fnUntraced(function* (options: StartOptions) {
  const { command } = options
  const inputClosed = yield* Deferred.make<void>()
  const { handle, output, ready } = yield* "file" in command
    ? startProgram(options, command, Deferred.await(inputClosed))
    : startServe(options, command, Deferred.await(inputClosed))
  const log = yield* keepLog(output, options.node).pipe(
    Effect.annotateLogs({ fiber: `log of ${options.node.id}` }),
    Effect.forkScoped
  )
  const scope = yield* Effect.scope
  const context = yield* Effect.context<ChildProcessSpawner>()
  let guarded: Scope.Closeable | undefined
  const pause = Effect.gen(function* () {
    guarded = yield* Scope.fork(scope)
    yield* Effect.provideContext(Scope.provide(guard(handle.pid), guarded), context)
    yield* signal(handle.pid, "SIGSTOP")
  })
  const resume = Effect.andThen(
    signal(handle.pid, "SIGCONT"),
    Effect.suspend(() => (guarded === undefined ? Effect.void : Scope.close(guarded, Exit.void)))
  )
  const closeInput = Deferred.succeed(inputClosed, undefined).pipe(
    Effect.andThen(exitOf(handle)),
    Effect.timeoutOption(stopMillis)
  )
  /** On Windows a terminated process has the exit code 1, like one that has failed. */
  let wasTerminated = false
  const kill = Effect.fnUntraced(function* (killSignal: "SIGTERM" | "SIGKILL") {
    if (!hasSignals && killSignal === "SIGTERM" && Option.isSome(yield* closeInput)) return
    wasTerminated = !hasSignals
    yield* resume
    yield* Effect.ignore(handle.kill({ killSignal, forceKillAfter: stopMillis }))
  })
  // The spawner's own finalizer follows with SIGTERM, at which a paused process would not stop.
  yield* Effect.addFinalizer(() => (hasSignals ? resume : closeInput))
  return {
    pid: handle.pid,
    ready,
    ended: Effect.all({
      by: Effect.map(exitOf(handle), (by) => (wasTerminated ? "SIGKILL" : by)),
      lastOutput: Fiber.join(log)
    }),
    kill,
    pause,
    resume
  } satisfies NodeProcess
})

const startServe = Effect.fnUntraced(function* (
  options: StartOptions,
  flags: ReadonlyArray<string>,
  inputClosed: Effect.Effect<void>
) {
  const handle = yield* commandOf(options, flags, inputClosed)
  const ready = yield* Deferred.make<void>()
  // It reads to the end, because a full pipe would block the node.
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
 * A module that is loaded before a program, and makes the end of its standard input act as SIGTERM. It leaves
 * alone the threads and forks of the program, which inherit the flag that loads it.
 */
const stopWithInput = `data:text/javascript,${encodeURIComponent(`
import { isMainThread } from "node:worker_threads"
if (isMainThread && process.send === undefined)
  process.stdin.on("close", () => process.emit("SIGTERM", "SIGTERM") || process.exit()).resume().unref()`)}`

/** A program has no etcd API, so that port is for its web server. It is ready when its admin API answers. */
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
  const handle = yield* ChildProcess.make(process.execPath, ["--import", stopWithInput, file], {
    env: {
      RAFT_OPTIONS: JSON.stringify(options),
      PORT: `${node.etcd.port}`,
      SERVERS: cluster.nodes.map(({ etcd }) => Ports.urlOf(etcd)).join(",")
    },
    extendEnv: true,
    stdin: Stream.drain(Stream.fromEffect(inputClosed)),
    forceKillAfter: stopMillis
  })
  // `serve` imports this module, and should not load a client.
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

/** Continues a paused process when this one has ended: then the standard input of the guard ends. */
const guard = (pid: number) =>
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

/** Sends a signal to a process, unless it has ended. */
const signal = (pid: number, name: "SIGSTOP" | "SIGCONT") =>
  Effect.ignore(Effect.try(() => process.kill(pid, name)))

// The node runs the binary and the version of Node that this process runs.
const commandOf = (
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
      // The certificate and the options in the user's environment are for some other cluster.
      env: { ...environmentWith(process.env), ...TlsFlags.withoutVariables, RAFT_OPTIONS: undefined },
      extendEnv: true,
      stdin: Stream.encodeText(
        Stream.map(Stream.interruptWhen(cut, inputClosed), (nodes) => `${JSON.stringify(nodes)}\n`)
      ),
      stdout: "pipe",
      stderr: "pipe",
      forceKillAfter: stopMillis
    }
  )

const linesOf = (bytes: Stream.Stream<Uint8Array, PlatformError.PlatformError>) =>
  Stream.splitLines(Stream.decodeText(bytes))

/** Appends the output to the log file, and returns the last line. */
const keepLog = Effect.fnUntraced(function* (output: ChildProcessHandle["all"], node: NodePlan) {
  const fs = yield* FileSystem.FileSystem
  const encoder = new TextEncoder()
  let last = ""
  yield* linesOf(output).pipe(
    Stream.map((line) => {
      // Not a line of a stack trace, or what Node prints after one.
      if (!/^(\s|}|$|Node\.js v)/.test(line)) last = line.replace(/^effect-raft: /, "")
      return encoder.encode(`${line}\n`)
    }),
    Stream.run(fs.sink(node.logFile, { flag: "a" })),
    Effect.catch((error) => Effect.logWarning(`The log of ${node.id} is incomplete: ${error.message}`))
  )
  return last
})

// If a signal has ended the process, the spawner returns an error with the signal's name in its text.
const exitOf = (handle: ChildProcessHandle): Effect.Effect<number | string> =>
  handle.exitCode.pipe(
    Effect.map((code): number | string => code),
    Effect.catch((error) => Effect.succeed(/SIG[A-Z0-9]+/.exec(String(error.cause))?.[0] ?? error.message))
  )

/** "killed by SIGKILL", "exited with code 1: …". */
export const describe = ({ by, lastOutput }: Ending): string => {
  if (typeof by === "string") return `killed by ${by}`
  return lastOutput === "" || by === 0 ? `exited with code ${by}` : `exited with code ${by}: ${lastOutput}`
}

/**
 * The variables that a node's process gets in addition to `given`. With one heap for all threads a node
 * starts faster, and with a smaller young generation a busy one takes less memory
 * (docs/decisions/start-and-memory.md). Settings in `given` have priority.
 */
export const environmentWith = (given: Readonly<Record<string, string | undefined>>) => ({
  MALLOC_ARENA_MAX: given["MALLOC_ARENA_MAX"] ?? "1",
  // If an option is there twice, the last one counts.
  NODE_OPTIONS: `--max-semi-space-size=8 ${given["NODE_OPTIONS"] ?? ""}`.trimEnd()
})
