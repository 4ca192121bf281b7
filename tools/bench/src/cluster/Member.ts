/**
 * The launcher of all tools: a server process that can be started, killed, frozen and restarted. It ends with
 * its scope.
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
  readonly env?: Readonly<Record<string, string>>
  /** Runs the process as another user. */
  readonly user?: { readonly uid: number; readonly gid: number } | undefined
  /** Gets what the process says. */
  readonly logFile: string
  /** Something listens here when the process serves clients: "127.0.0.1:7101". */
  readonly clientAddress: string
  /** A process of Node that answers messages, as `probe/ProbedNode.ts` does. */
  readonly hasProbe: boolean
}

export interface Member {
  readonly id: string
  readonly clientAddress: string
  readonly logFile: string
  /** 0 while it does not run. */
  readonly pid: () => number
  /** Starts the process and waits until it listens for clients. */
  readonly start: Effect.Effect<void, BenchFailed>
  /** Sends the signal and waits for the process to exit. */
  readonly kill: (signal: "SIGINT" | "SIGKILL" | "SIGQUIT" | "SIGTERM") => Effect.Effect<void>
  /** Waits until the process has exited. Returns its exit code, or the signal that killed it. */
  readonly exited: Effect.Effect<number | string>
  /** Freezes the process, or resumes it. */
  readonly freeze: (isFrozen: boolean) => void
  /**
   * Sends a message to a process with `hasProbe`, and returns the next one from it. Fails if the process
   * exits first.
   */
  readonly ask: <Answer>(message: string | object) => Effect.Effect<Answer, BenchFailed>
  /** Asks the probe inside; an empty record where there is none. */
  readonly probe: Effect.Effect<Readonly<Record<string, number>>>
}

/** How long to wait for a line in the log of a process before looking whether it listens. */
const silenceMillis = 100
const startMillis = 60_000

export const make = (options: MemberOptions): Effect.Effect<Member, never, Scope.Scope> =>
  Effect.gen(function* () {
    let child: NodeChildProcess.ChildProcess | undefined

    const spawn = Effect.sync(() => {
      const log = NodeFs.openSync(options.logFile, "a")
      const started = NodeChildProcess.spawn(options.command, options.args, {
        ...options.user,
        env: { ...process.env, ...options.env },
        // The writing end of its input is ours: it stops when we are gone.
        stdio: ["pipe", log, log, ...(options.hasProbe ? ["ipc" as const] : [])]
      })
      NodeFs.closeSync(log)
      started.on("error", () => undefined)
      child = started
    })

    const kill = (signal: NodeJS.Signals): Effect.Effect<void> =>
      Effect.callback((resume) => {
        if (child === undefined || child.exitCode !== null || child.signalCode !== null) {
          return resume(Effect.void)
        }
        child.once("exit", () => resume(Effect.void))
        child.kill(signal)
        // A frozen process takes no signal other than SIGKILL until it resumes.
        child.kill("SIGCONT")
      })

    const exited = Effect.callback<number | string>((resume) => {
      const status = child === undefined ? "not started" : (child.exitCode ?? child.signalCode)
      if (status !== null) return resume(Effect.succeed(status))
      const onExit = (code: number | null, signal: string | null) =>
        resume(Effect.succeed(code ?? String(signal)))
      child?.once("exit", onExit)
      return Effect.sync(() => child?.off("exit", onExit))
    })

    const listening: Effect.Effect<void, BenchFailed> = Effect.suspend(() => {
      if (child?.exitCode === null && child.signalCode === null) return isListening(options.clientAddress)
      return Effect.fail(
        new BenchFailed({ message: `${options.id} has ended before it was ready: see ${options.logFile}` })
      )
    }).pipe(
      Effect.flatMap((isThere) =>
        isThere ? Effect.void : Effect.andThen(untilWritten(options.logFile), listening)
      )
    )

    yield* Effect.addFinalizer(() => kill("SIGKILL"))
    return {
      id: options.id,
      clientAddress: options.clientAddress,
      logFile: options.logFile,
      pid: () => child?.pid ?? 0,
      start: Effect.andThen(
        spawn,
        Effect.timeoutOrElse(listening, {
          duration: startMillis,
          orElse: () =>
            Effect.fail(new BenchFailed({ message: `${options.id} was not ready within ${startMillis} ms` }))
        })
      ),
      kill,
      exited,
      freeze: (isFrozen) => void child?.kill(isFrozen ? "SIGSTOP" : "SIGCONT"),
      ask: <Answer>(message: string | object) =>
        Effect.raceFirst(
          Effect.flatMap(
            exited,
            (status) => new BenchFailed({ message: `${options.id} has exited with ${status}` })
          ),
          Effect.suspend(() => ask<Answer>(child!, message))
        ),
      probe: Effect.suspend(() =>
        options.hasProbe && child?.connected === true ? askProbe(child) : Effect.succeed({})
      )
    }
  })

const ask = <Answer>(child: NodeChildProcess.ChildProcess, message: string | object) =>
  Effect.callback<Answer>((resume) => {
    const onAnswer = (answer: Answer) => resume(Effect.succeed(answer))
    child.once("message", onAnswer)
    child.send(message)
    return Effect.sync(() => child.off("message", onAnswer))
  })

const askProbe = (child: NodeChildProcess.ChildProcess) =>
  ask<Readonly<Record<string, number>>>(child, "probe").pipe(
    Effect.timeoutOrElse({ duration: 1000, orElse: () => Effect.succeed({}) })
  )

/**
 * Waits for the next change of a file. To ask all servers a hundred times a second whether they listen took a
 * twentieth of the CPU time that they need to start.
 */
const untilWritten = (file: string): Effect.Effect<void> =>
  Effect.callback<void>((resume) => {
    const watcher = NodeFs.watch(file, () => {
      watcher.close()
      resume(Effect.void)
    })
    return Effect.sync(() => watcher.close())
  }).pipe(Effect.timeoutOption(silenceMillis), Effect.asVoid)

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
