/**
 * Runs a command as part of this one: it has the same terminal, gets the signals that this process gets, and decides the exit code.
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
  /** How long it may take to stop after SIGTERM. Then it gets SIGKILL. */
  readonly graceMillis: number
}

/** The number that a shell reports for a process that a signal has ended. */
const codeOf = (status: ExitStatus): number => {
  if (status._tag === "Exited") return status.code
  const numbers: Partial<Record<ChildProcess.Signal, number>> = NodeOs.constants.signals
  return 128 + (numbers[status.signal] ?? 0)
}

/**
 * Runs the command, and returns its exit code. If it is interrupted, it stops the command, and ends after it.
 *
 * Without a terminal, the command gets a process group of its own, so that signals also reach the processes that it has started. In a terminal it
 * stays in the group of this process, because no other one may read from the terminal, and signals reach only the command itself.
 */
export const run = Effect.fnUntraced(function* ({ command, env, graceMillis }: Options) {
  const [program = "", ...args] = command
  const hasTerminal = [process.stdin, process.stdout, process.stderr].some(({ isTTY }) => isTTY)
  const receiver = Deferred.makeUnsafe<number>()
  // A terminal sends SIGINT and SIGTSTP to both. It sends SIGQUIT to both too, so the command gets that twice.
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
 * Without a listener, SIGQUIT would end this process alone, and SIGTSTP would stop it: the lease would expire while the command continues. So
 * the listeners are there before the command starts.
 */
const alwaysForwarded = ["SIGTERM", "SIGQUIT", ...Signals.free] as const

/** Sends signals that this process gets to a process too, or to a process group, whose number is negative, as soon as it is known. */
const forward = (signals: ReadonlyArray<NodeJS.Signals>, receiver: Deferred.Deferred<number>) =>
  Signals.on(signals, (signal) =>
    // It may have ended just now.
    Effect.flatMap(Deferred.await(receiver), (to) =>
      Effect.ignore(Effect.try(() => process.kill(to, signal)))
    )
  )

/**
 * Runs an effect that runs a command for some of its time. A signal to this process interrupts the effect only when no command runs: the command has
 * got the signal too, and decides what to do. `ended` waits until none runs, and returns the exit code of one that has ended by itself.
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
