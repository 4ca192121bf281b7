/**
 * The exit codes of the `effect-raft` command. Errors for the user are {@link CommandFailed}, with a message
 * and an exit code.
 */
import { errnoMessage } from "@effect-raft/storage-file/unstable"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as PlatformError from "effect/PlatformError"
import * as Runtime from "effect/Runtime"
import * as Schema from "effect/Schema"
import * as CliError from "effect/cli/CliError"

/** Done. */
const ok = 0
/** The key does not exist, a check failed, or a node failed. */
export const failed = 1
/** A flag, a key or a value is invalid, or the nodes refuse this client. A retry does not help. */
export const usage = 2
/** No node could answer, and nothing has changed. A retry is safe. */
export const unavailable = 3
/** The answer was lost. The write may have taken effect, or may still do so. */
export const outcomeUnknown = 4
// 5 is taken: `serve` has the codes of `NodeRaft.launch`.
/** `lock` passes on its command's exit code, so its own codes are high, like those of `timeout` and `env`. */
export const ofLock = {
  /** The command started, but was stopped because the lock was lost. */
  lost: 123,
  /** The command never ran, because another process held the lock until `--wait` expired. */
  busy: 124,
  /** The command never ran, for any other reason. */
  notRun: 125,
  notExecutable: 126,
  notFound: 127
} as const
/** Interrupted by Ctrl-C before it finished. */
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

/** A failure with exit code 1. */
export const fail = (message: string): CommandFailed => new CommandFailed({ message, exitCode: failed })

/** A failure because of wrong usage. */
export const misuse = (message: string): CommandFailed => new CommandFailed({ message, exitCode: usage })

/** The exit code of a process that has ended. */
export const codeOf = <A, E>(exit: Exit.Exit<A, E>): number => {
  if (Exit.isSuccess(exit)) return ok
  if (Cause.hasInterruptsOnly(exit.cause)) return Number(process.exitCode ?? interrupted)
  const error = Cause.squash(exit.cause)
  return isMisuse(error) ? usage : Runtime.getErrorExitCode(error)
}

const isMisuse = (error: unknown): boolean =>
  CliError.isCliError(error) &&
  (error._tag === "ShowHelp" ? error.errors.length > 0 : error._tag !== "UserError")

/** A failure whose message has already been printed, here or by a child process. */
export class Reported extends Schema.TaggedError<Reported>()("Reported", { exitCode: Schema.Int }) {
  override readonly [Runtime.errorExitCode] = this.exitCode
  override readonly [Runtime.errorReported] = false
}

/** For `lock`, where exit code 2 is reserved for the command that it runs. */
export const misuseAsNotRun = <E>(error: E): E | Reported =>
  !(error instanceof Reported) && codeOf(Exit.fail(error)) === usage
    ? new Reported({ exitCode: ofLock.notRun })
    : error

/** For a process that runs until it is interrupted: its exit code is then 0. */
export const untilStopped = <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.onInterrupt(program, () => Effect.sync(() => void (process.exitCode = ok)))

/** For `--help` of the commands that write a key. */
export const writerCodesHelp =
  "Exit codes: 0 done; 1 the key does not exist, or the condition did not hold; 2 wrong usage, or the nodes refuse this client; " +
  "3 no node could serve the request, and nothing was written; 4 the write may or may not have taken effect."

/** The reason for a file error, in the same words as in a node's log. */
export const fileErrorText = (error: PlatformError.PlatformError): string =>
  errnoMessage(error.reason.cause ?? error)
