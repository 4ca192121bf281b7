/**
 * The exit codes of the CLI, and the errors that carry them. Scripts rely on the codes, for example to decide
 * whether a retry is safe.
 *
 * A subcommand fails with {@link CommandFailed}, which has a message for the user and an exit code, or with
 * {@link Reported} if nothing remains to be printed. At the end, `Program` gets the exit code of the process
 * from {@link codeOf}.
 */
import { errnoMessage } from "@effect-raft/storage-file/unstable"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as PlatformError from "effect/PlatformError"
import * as Runtime from "effect/Runtime"
import * as Schema from "effect/Schema"
import * as CliError from "effect/cli/CliError"

const ok = 0
/** The key does not exist, a check failed, or a node failed. */
export const failed = 1
/** A flag, a key or a value is invalid, or the nodes refuse this client. A retry does not help. */
export const usage = 2
/** No node could answer, and nothing has changed. A retry is safe. */
export const unavailable = 3
/** The answer was lost. The write may have taken effect, or may still do so. */
export const outcomeUnknown = 4
// Don't use 5. `serve` has the exit codes of `NodeRaft.launch`, where 5 means that the node's state has
// diverged.

/**
 * `lock` passes on the exit code of the command that it runs. Its own codes are high, like those of `timeout`
 * and `env`, so that they are unlikely to be mistaken for the command's.
 */
export const ofLock = {
  /** The command started, but was stopped because the lock was lost. */
  lost: 123,
  /** The command never ran, because another process held the lock until `--wait` expired. */
  busy: 124,
  /** The command never ran, for any other reason. */
  notRun: 125,
  /** The program exists, but could not be started. Shells use the same code. */
  notExecutable: 126,
  /** The program does not exist. Shells use the same code. */
  notFound: 127
} as const

/**
 * Ctrl-C or another signal interrupted the subcommand. This is the exit code of a process killed by SIGINT.
 */
const interrupted = 130
/**
 * The reader of standard output has exited (`| head`). This is the exit code of a process killed by SIGPIPE.
 */
export const readerGone = 141

/** An error for the user, printed without a stack trace. */
export class CommandFailed extends Schema.TaggedError<CommandFailed>()("CommandFailed", {
  message: Schema.String,
  exitCode: Schema.Int
}) {
  override readonly [Runtime.errorExitCode] = this.exitCode

  override get [CliError.userMessage]() {
    return this.message
  }
}

/** An error with the exit code {@link failed}. */
export const fail = (message: string): CommandFailed => new CommandFailed({ message, exitCode: failed })

/** An error with the exit code {@link usage}. */
export const misuse = (message: string): CommandFailed => new CommandFailed({ message, exitCode: usage })

/**
 * A failure that only sets the exit code, because its message has already been printed, by this process or by
 * a child process.
 */
export class Reported extends Schema.TaggedError<Reported>()("Reported", { exitCode: Schema.Int }) {
  override readonly [Runtime.errorExitCode] = this.exitCode
  /** `false` tells `runMain` not to log this error. */
  override readonly [Runtime.errorReported] = false
}

/**
 * The exit code for the result of `Cli.run`. An interrupted subcommand can choose its code by setting
 * `process.exitCode`, as {@link untilStopped} and `Child.leaveSignalsTo` do.
 */
export const codeOf = <A, E>(exit: Exit.Exit<A, E>): number => {
  if (Exit.isSuccess(exit)) return ok
  if (Cause.hasInterruptsOnly(exit.cause)) return Number(process.exitCode ?? interrupted)
  const error = Cause.squash(exit.cause)
  return isInvalidCommandLine(error) ? usage : Runtime.getErrorExitCode(error)
}

/** Whether Effect's CLI has rejected the flags or arguments. */
const isInvalidCommandLine = (error: unknown): boolean => {
  if (!CliError.isCliError(error)) return false
  // `ShowHelp` without errors only asks for the help to be printed.
  if (error._tag === "ShowHelp") return error.errors.length > 0
  // A `UserError` is a failure of the subcommand's handler.
  return error._tag !== "UserError"
}

/**
 * Changes the exit code of an error from {@link usage} to `ofLock.notRun`, and leaves other errors alone. This
 * is for `lock`, whose caller would take exit code 2 for that of the command. The error must already have
 * been printed.
 */
export const misuseAsNotRun = <E>(error: E): E | Reported => {
  // This error carries the exit code of the command itself, which may well be 2.
  if (error instanceof Reported) return error
  return codeOf(Exit.fail(error)) === usage ? new Reported({ exitCode: ofLock.notRun }) : error
}

/**
 * Makes an interruption of `program` exit with 0. This is for subcommands such as `serve` and `watch`, for
 * which a signal is the normal way to end.
 */
export const untilStopped = <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.onInterrupt(program, () =>
    Effect.sync(() => {
      process.exitCode = ok
    })
  )

/** The exit codes as `--help` describes them, for the subcommands that write a key. */
export const writerCodesHelp =
  "Exit codes: 0 done; 1 the key does not exist, or the condition did not hold; 2 wrong usage, or the nodes refuse this client; " +
  "3 no node could serve the request, and nothing was written; 4 the write may or may not have taken effect."

/** The reason for a file error, in the same words as in a node's log. */
export const fileErrorText = (error: PlatformError.PlatformError): string =>
  errnoMessage(error.reason.cause ?? error)
