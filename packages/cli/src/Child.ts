/**
 * Runs a command as a child process that shares this one's terminal, receives its signals, and determines its
 * exit code.
 */
import * as NodeOs from "node:os"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as ChildProcess from "effect/process/ChildProcess"
import type { ExitStatus } from "effect/process/ChildProcessSpawner"
import * as Signals from "./Signals.ts"
import { CommandFailed, ofLock, Reported } from "./ExitCode.ts"

export interface Options {
  readonly command: ReadonlyArray<string>
  readonly env: Readonly<Record<string, string>>
  /** How long the command has to exit after SIGTERM before it is sent SIGKILL. */
  readonly graceMillis: number
}

/** The exit code that a shell reports for a process killed by a signal. */
const codeOf = (status: ExitStatus): number => {
  if (status._tag === "Exited") return status.code
  const numbers: Partial<Record<ChildProcess.Signal, number>> = NodeOs.constants.signals
  return 128 + (numbers[status.signal] ?? 0)
}

/**
 * Runs the command, and returns its exit code. If interrupted, it stops the command and waits for it to exit.
 *
 * Without a terminal, the command gets its own process group, so that signals also reach its children. In a
 * terminal it stays in this process's group, because no other group may read from the terminal, and signals
 * reach only the command itself.
 */
export const run = Effect.fnUntraced(function* ({ command, env, graceMillis }: Options) {
  const [program = "", ...args] = command
  const hasTerminal = [process.stdin, process.stdout, process.stderr].some(({ isTTY }) => isTTY)
  const receiver = Deferred.makeUnsafe<number>()
  // A terminal sends SIGINT and SIGTSTP to both. It sends SIGQUIT to both too, so the command gets that
  // twice.
  yield* forward(hasTerminal ? alwaysForwarded : [...alwaysForwarded, "SIGINT", "SIGTSTP"], receiver)
  const child = yield* ChildProcess.make(program, args, {
    stdin: "inherit",
    stdout: "inherit",
    stderr: "inherit",
    env,
    extendEnv: true,
    detached: !hasTerminal,
    forceKillAfter: graceMillis
  }).pipe(
    Effect.mapError(
      ({ message, reason }) =>
        new CommandFailed({
          message: `${program} cannot be started: ${message}`,
          exitCode: reason._tag === "NotFound" ? ofLock.notFound : ofLock.notExecutable
        })
    )
  )
  const pid: number = child.pid
  Deferred.doneUnsafe(receiver, Exit.succeed(hasTerminal ? pid : -pid))
  const exitCode = codeOf(yield* Effect.orDie(child.exitStatus))
  // What it has started in the background continues. After a failure it is stopped.
  if (exitCode === 0) yield* Effect.ignore(child.unref)
  return exitCode
}, Effect.scoped)

/**
 * Without a listener, SIGQUIT would kill only this process, and SIGTSTP would suspend it: the lease would
 * expire while the command keeps running. So the listeners are installed before the command starts.
 */
const alwaysForwarded = ["SIGTERM", "SIGQUIT", ...Signals.free] as const

/**
 * Forwards this process's signals to another process, or to a process group (a negative id), as soon as its
 * id is known.
 */
const forward = (signals: ReadonlyArray<NodeJS.Signals>, receiver: Deferred.Deferred<number>) =>
  Signals.on(signals, (signal) =>
    // It may have ended just now.
    Effect.flatMap(Deferred.await(receiver), (to) =>
      Effect.ignore(Effect.try(() => process.kill(to, signal)))
    )
  )

/**
 * Runs an effect that spends part of its time running a command. A signal interrupts the effect only while no
 * command is running; otherwise the command receives the signal too, and decides what to do. `ended` waits
 * until no command is running, and returns the exit code if the command exited on its own.
 */
export const leaveSignalsTo = <E, R>(
  ended: Effect.Effect<number | undefined>,
  effect: Effect.Effect<number, E, R>
): Effect.Effect<void, E | Reported, R> =>
  Effect.flatMap(Effect.forkChild(effect), (fiber) =>
    Fiber.join(fiber).pipe(
      Effect.onInterrupt(() =>
        Effect.flatMap(ended, (exitCode) => {
          if (exitCode !== undefined) process.exitCode = exitCode
          return Fiber.interrupt(fiber)
        })
      ),
      Effect.flatMap((exitCode) => (exitCode === 0 ? Effect.void : new Reported({ exitCode })))
    )
  )
