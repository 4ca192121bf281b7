/**
 * Makes sure that lost output does not go unnoticed. For example, `effect-raft get key > file` must not
 * succeed if the disk is full. Node does not guarantee this: `console.log` ignores errors, and a write to a
 * file succeeds even if only part of it fits on the disk.
 *
 * `Program` calls {@link checkWrites} at the start. If a write fails after that, the subcommand is
 * interrupted, a line on standard error says why, and the process exits with 1. There are two exceptions:
 *
 * - If the reader has closed the pipe, as `| head` does, no message is printed, and the exit code is that of
 *   SIGPIPE.
 * - A subcommand whose output is {@link optional} prints the message and continues.
 */
import * as NodeFs from "node:fs"
import * as NodeNet from "node:net"
import type * as NodeStream from "node:stream"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as ExitCode from "./ExitCode.ts"

/**
 * Whether the subcommand fails if its output is lost. {@link optional} turns this off for the rest of the
 * process.
 */
let isOutputRequired = true
/** The exit code for the first write that has failed, or `undefined` while none has. */
let firstFailureCode: number | undefined

/** Checks every write to standard output from now on. */
export const checkWrites = (): void => {
  const stdout: NodeStream.Writable = process.stdout
  // For a pipe or a terminal, the stream is a socket, which already writes everything or fails. Only the
  // stream for a file or a device overlooks partial writes.
  if (!(stdout instanceof NodeNet.Socket)) stdout._write = writeAll
  stdout.on("error", onWriteError)
}

/** After a partial write, this writes the rest. If the disk is full, that second write reports the error. */
const writeAll: NodeStream.Writable["_write"] = (bytes: Uint8Array, _encoding, callback) => {
  try {
    let written = 0
    while (written < bytes.length) written += NodeFs.writeSync(process.stdout.fd, bytes, written)
    callback()
  } catch (error) {
    callback(error instanceof Error ? error : new Error(String(error)))
  }
}

/** Handles the first failed write, as the header describes. Later ones are ignored. */
const onWriteError = (error: NodeJS.ErrnoException): void => {
  if (firstFailureCode !== undefined) return
  const isReaderGone = error.code === "EPIPE"
  firstFailureCode = isReaderGone ? ExitCode.readerGone : ExitCode.failed
  const message = `effect-raft: standard output cannot be written: ${error.message}`
  if (!isOutputRequired) {
    process.stderr.write(`${message}; this process continues without it\n`)
    return
  }
  if (!isReaderGone) process.stderr.write(`${message}\n`)
  // This makes `NodeRuntime.runMain` interrupt the subcommand, if it is still running.
  process.emit("SIGTERM")
}

/**
 * Lets `program` continue if standard output fails, which is then only reported once on standard error. This
 * is for subcommands that do more than print, such as `serve`.
 */
export const optional = <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    isOutputRequired = false
    return program
  })

/**
 * Prints a line, and waits while the reader is behind. Use it for unbounded output, because `Console.log`
 * buffers in memory whatever the pipe does not accept.
 */
export const printLine = (line: string): Effect.Effect<void> => Effect.andThen(Console.log(line), awaitDrain)

/** If the buffer of standard output is full, waits until it is written or the stream has closed. */
const awaitDrain = Effect.callback<void>((resume) => {
  const { stdout } = process
  if (!stdout.writableNeedDrain) return resume(Effect.void)
  const removeListeners = () => {
    stdout.off("drain", done).off("close", done)
  }
  const done = () => {
    removeListeners()
    resume(Effect.void)
  }
  stdout.on("drain", done).on("close", done)
  return Effect.sync(removeListeners)
})

/** The code with which the process has to exit because required output was lost, or `undefined`. */
export const failureExitCode = (): number | undefined => (isOutputRequired ? firstFailureCode : undefined)

/** Calls back when all output so far is written or has failed, so that {@link failureExitCode} is final. */
export const whenWritten = (callback: () => void): void => {
  // Writes complete in order, so an empty one waits for all earlier ones. The stream emits "error" only some
  // ticks after it has called back, which `setImmediate` waits for.
  process.stdout.write("", () => setImmediate(callback))
}
