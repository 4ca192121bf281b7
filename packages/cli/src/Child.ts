/**
 * Runs the user's command for `effect-raft lock`, as a child process. This process stays out of the way as
 * far as it can: the command inherits its standard streams, receives its signals, and determines its exit
 * code.
 *
 * This process must outlive the command, because it renews the lock's lease. If a signal ended it first, the
 * lease would expire, and somebody else could take the lock while the command still runs. So {@link run}
 * forwards signals, and {@link leaveSignalsTo} keeps SIGINT and SIGTERM from interrupting the holder of the
 * lock.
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
  /** The program, followed by its arguments. */
  readonly command: ReadonlyArray<string>
  /** Variables that the command gets in addition to this process's environment. */
  readonly env: Readonly<Record<string, string>>
  /** How long the command has to exit after SIGTERM before it is sent SIGKILL. */
  readonly graceMillis: number
}

/**
 * Runs the command, and returns its exit code. If interrupted, it stops the command and waits for it to exit.
 * Fails with `CommandFailed` if the command cannot be started.
 *
 * Without a terminal, the command gets its own process group, so that signals also reach its children. In a
 * terminal it stays in this process's group, because no other group may read from the terminal. Forwarded
 * signals then reach only the command itself.
 */
export const run = Effect.fnUntraced(function* ({ command, env, graceMillis }: Options) {
  const [program = "", ...args] = command
  const hasTerminal = [process.stdin, process.stdout, process.stderr].some(({ isTTY }) => isTTY)
  // Listen before the command starts, so that there is no moment at which it runs and a signal can kill this
  // process.
  const signalTarget = Deferred.makeUnsafe<number>()
  yield* forward(hasTerminal ? forwardedInTerminal : forwardedWithoutTerminal, signalTarget)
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
  // For `process.kill`, a negative id means the whole process group.
  Deferred.doneUnsafe(signalTarget, Exit.succeed(hasTerminal ? pid : -pid))
  const exitCode = exitCodeOf(yield* Effect.orDie(child.exitStatus))
  // Closing the Scope stops what is left of the command's own process group, if it has one. After a success,
  // `unref` prevents that, so that processes which the command has started in the background continue.
  if (exitCode === 0) yield* Effect.ignore(child.unref)
  return exitCode
}, Effect.scoped)

/**
 * The exit code as a shell reports it. If a signal killed the process, that is 128 plus the signal's number.
 */
const exitCodeOf = (status: ExitStatus): number => {
  if (status._tag === "Exited") return status.code
  const signalNumbers: Partial<Record<ChildProcess.Signal, number>> = NodeOs.constants.signals
  return 128 + (signalNumbers[status.signal] ?? 0)
}

/**
 * A terminal sends SIGINT (Ctrl-C) and SIGTSTP (Ctrl-Z) to the whole process group, so they reach the command
 * without being forwarded. The same is true of SIGQUIT, but without a listener, a SIGQUIT would kill this
 * process while the command may keep running. So it is forwarded, although the command then gets a terminal's
 * SIGQUIT twice.
 */
const forwardedInTerminal = ["SIGTERM", "SIGQUIT", ...Signals.free] as const

/**
 * In its own process group, the command gets this process's signals only if they are forwarded. Without a
 * listener, SIGTSTP would suspend only this process, and the lease would expire while the command keeps
 * running.
 */
const forwardedWithoutTerminal = [...forwardedInTerminal, "SIGINT", "SIGTSTP"] as const

/**
 * Forwards these signals to `target`, the id of a process or of a process group, until the Scope closes. A
 * signal that arrives before the id is known waits for it.
 */
const forward = (signals: ReadonlyArray<NodeJS.Signals>, target: Deferred.Deferred<number>) =>
  Signals.on(signals, (signal) =>
    Effect.flatMap(Deferred.await(target), (id) =>
      // `kill` throws if the command has just exited.
      Effect.ignore(Effect.try(() => process.kill(id, signal)))
    )
  )

/**
 * Runs `effect`, which spends part of its time in {@link run} and returns the command's exit code. An exit
 * code other than 0 becomes the failure `Reported`.
 *
 * On SIGINT or SIGTERM, `NodeRuntime.runMain` interrupts the main fiber. While no command runs, such as
 * during the wait for the lock, that interrupts `effect` at once. A running command receives the signal too,
 * and decides for itself whether and when to exit. So `effect` runs in a fiber of its own, which is
 * interrupted only after the command has exited.
 *
 * `awaitCommandEnd` waits until no command is running, and returns the exit code if the command exited on its
 * own.
 */
export const leaveSignalsTo = <E, R>(
  awaitCommandEnd: Effect.Effect<number | undefined>,
  effect: Effect.Effect<number, E, R>
): Effect.Effect<void, E | Reported, R> => {
  const interruptAfterCommand = (fiber: Fiber.Fiber<number, E>) =>
    Effect.flatMap(awaitCommandEnd, (exitCode) => {
      // An interrupted fiber returns nothing, so `ExitCode.codeOf` looks for the exit code here.
      if (exitCode !== undefined) process.exitCode = exitCode
      return Fiber.interrupt(fiber)
    })
  return Effect.flatMap(Effect.forkChild(effect), (fiber) =>
    Fiber.join(fiber).pipe(
      Effect.onInterrupt(() => interruptAfterCommand(fiber)),
      Effect.flatMap((exitCode) => (exitCode === 0 ? Effect.void : new Reported({ exitCode })))
    )
  )
}
