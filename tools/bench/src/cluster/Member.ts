/**
 * One server process of a benchmark, which can be started, killed, frozen and started again. The benchmarks
 * run our servers, etcd and PostgreSQL this way. The output of the process goes to a log file, and the
 * process is killed when the Scope of `make` closes.
 *
 * A Node process can have a **probe**: a handler that answers messages from the benchmark over Node's IPC
 * channel, usually with figures from inside the process, such as the size of its heap. `probe/ProbedNode.ts`
 * is an example.
 */
import * as Effect from "effect/Effect"
import * as Host from "effect/net/Host"
import type * as Scope from "effect/Scope"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodeNet from "node:net"
import { BenchFailed } from "../Scenario.ts"

export interface MemberOptions {
  readonly id: string
  readonly command: string
  readonly args: ReadonlyArray<string>
  /** Variables in addition to those that it inherits from the benchmark. */
  readonly env?: Readonly<Record<string, string>>
  /** Runs the process as another user. */
  readonly user?: { readonly uid: number; readonly gid: number } | undefined
  /** The file to which its stdout and stderr are appended. */
  readonly logFile: string
  /** The process counts as started once it accepts TCP connections here, such as at "127.0.0.1:7101". */
  readonly clientAddress: string
  /** Whether the process has a probe, and so needs an IPC channel. */
  readonly hasProbe: boolean
}

export interface Member {
  readonly id: string
  readonly clientAddress: string
  readonly logFile: string
  /**
   * The id of the process that was started last, even if it has exited since. It is 0 before the first start.
   */
  readonly pid: () => number
  /**
   * Starts the process, and waits until it listens for clients. Fails if it exits first, or takes too long.
   */
  readonly start: Effect.Effect<void, BenchFailed>
  /** Sends the signal, and waits for the process to exit. Does nothing if it is not running. */
  readonly kill: (signal: "SIGINT" | "SIGKILL" | "SIGQUIT" | "SIGTERM") => Effect.Effect<void>
  /**
   * Waits until the process has exited. Returns its exit code, the signal that killed it, or "not started".
   */
  readonly exited: Effect.Effect<number | string>
  /** Freezes the process with SIGSTOP if `isFrozen` is true, and otherwise resumes it with SIGCONT. */
  readonly freeze: (isFrozen: boolean) => void
  /**
   * Sends a message to the probe, and returns the next message from it. Fails if the process exits first.
   * Answers are not matched to questions, so ask one question at a time.
   */
  readonly ask: <Answer>(message: string | object) => Effect.Effect<Answer, BenchFailed>
  /**
   * Asks the probe for its figures. The record is empty if there is no probe, if the process is not running,
   * or if it does not answer in time.
   */
  readonly probe: Effect.Effect<Readonly<Record<string, number>>>
}

/** While a process starts, the longest pause between two checks of whether it listens. */
const maxCheckIntervalMillis = 100
const startTimeoutMillis = 60_000
const probeTimeoutMillis = 1000

/** Creates a member without starting its process. */
export const make = (options: MemberOptions): Effect.Effect<Member, never, Scope.Scope> =>
  Effect.gen(function* () {
    /** The process that was started last. It stays here after it has exited, until the next start. */
    let child: NodeChildProcess.ChildProcess | undefined

    const spawn = Effect.sync(() => {
      const logDescriptor = NodeFs.openSync(options.logFile, "a")
      const started = NodeChildProcess.spawn(options.command, options.args, {
        ...options.user,
        env: { ...process.env, ...options.env },
        // Its stdin is a pipe that closes if the benchmark dies. A server that watches its stdin, as ours do
        // with `--stop-with-stdin`, then stops too.
        stdio: ["pipe", logDescriptor, logDescriptor, ...(options.hasProbe ? ["ipc" as const] : [])]
      })
      // The child process has its own copy of the descriptor.
      NodeFs.closeSync(logDescriptor)
      // Without a listener, an error such as a missing program would crash the benchmark. `awaitListening`
      // reports that the child process is not running.
      started.on("error", () => undefined)
      child = started
    })

    const awaitListening: Effect.Effect<void, BenchFailed> = Effect.suspend(() => {
      if (isRunning(child)) return isListening(options.clientAddress)
      return Effect.fail(
        new BenchFailed({ message: `${options.id} has ended before it was ready: see ${options.logFile}` })
      )
    }).pipe(
      Effect.flatMap((listens) =>
        listens ? Effect.void : Effect.andThen(pauseUntilLogChanges(options.logFile), awaitListening)
      )
    )

    const start = Effect.andThen(
      spawn,
      Effect.timeoutOrElse(awaitListening, {
        duration: startTimeoutMillis,
        orElse: () =>
          Effect.fail(
            new BenchFailed({ message: `${options.id} was not ready within ${startTimeoutMillis} ms` })
          )
      })
    )

    const kill = (signal: NodeJS.Signals): Effect.Effect<void> =>
      Effect.callback((resume) => {
        if (child === undefined || !isRunning(child)) return resume(Effect.void)
        child.once("exit", () => resume(Effect.void))
        child.kill(signal)
        // A frozen process reacts to no signal other than SIGKILL, so resume it in case it is frozen.
        child.kill("SIGCONT")
      })

    const exited = Effect.callback<number | string>((resume) => {
      // The status is null while the process is running.
      const status = child === undefined ? "not started" : (child.exitCode ?? child.signalCode)
      if (status !== null) return resume(Effect.succeed(status))
      const onExit = (code: number | null, signal: string | null) =>
        resume(Effect.succeed(code ?? String(signal)))
      child?.once("exit", onExit)
      return Effect.sync(() => child?.off("exit", onExit))
    })

    const failOnExit = Effect.flatMap(
      exited,
      (status) => new BenchFailed({ message: `${options.id} has exited with ${status}` })
    )

    yield* Effect.addFinalizer(() => kill("SIGKILL"))
    return {
      id: options.id,
      clientAddress: options.clientAddress,
      logFile: options.logFile,
      pid: () => child?.pid ?? 0,
      start,
      kill,
      exited,
      freeze: (isFrozen) => {
        child?.kill(isFrozen ? "SIGSTOP" : "SIGCONT")
      },
      ask: <Answer>(message: string | object) =>
        Effect.raceFirst(
          failOnExit,
          Effect.suspend(() => sendAndAwaitAnswer<Answer>(child!, message))
        ),
      probe: Effect.suspend(() =>
        options.hasProbe && child?.connected === true ? askForFigures(child) : Effect.succeed({})
      )
    }
  })

/** A frozen process counts as running. */
const isRunning = (child: NodeChildProcess.ChildProcess | undefined): boolean =>
  child !== undefined && child.exitCode === null && child.signalCode === null

const sendAndAwaitAnswer = <Answer>(child: NodeChildProcess.ChildProcess, message: string | object) =>
  Effect.callback<Answer>((resume) => {
    const onAnswer = (answer: Answer) => resume(Effect.succeed(answer))
    child.once("message", onAnswer)
    child.send(message)
    return Effect.sync(() => child.off("message", onAnswer))
  })

const askForFigures = (child: NodeChildProcess.ChildProcess) =>
  sendAndAwaitAnswer<Readonly<Record<string, number>>>(child, "probe").pipe(
    Effect.timeoutOrElse({ duration: probeTimeoutMillis, orElse: () => Effect.succeed({}) })
  )

/**
 * Waits until the log file changes, but at most for `maxCheckIntervalMillis`. A server usually logs a line
 * when it begins to listen, so this notices a start promptly without frequent polling, which would add to the
 * CPU time that the servers need to start.
 */
const pauseUntilLogChanges = (logFile: string): Effect.Effect<void> =>
  Effect.callback<void>((resume) => {
    const watcher = NodeFs.watch(logFile, () => {
      watcher.close()
      resume(Effect.void)
    })
    return Effect.sync(() => watcher.close())
  }).pipe(Effect.timeoutOption(maxCheckIntervalMillis), Effect.asVoid)

/** Whether a TCP connection to this address succeeds. */
const isListening = (address: string): Effect.Effect<boolean> =>
  Effect.callback((resume) => {
    const { host, port } = Host.hostPortFromStringUnsafe(address)
    const socket = NodeNet.connect({ host: Host.formatHost(host), port })
    socket.once("connect", () => {
      socket.destroy()
      resume(Effect.succeed(true))
    })
    socket.once("error", () => resume(Effect.succeed(false)))
  })
