/**
 * Makes sure that all of standard output is written, or that the exit code and a line on standard error
 * report the failure.
 *
 * Node does not guarantee this: `console.log` ignores errors, and a write to a file succeeds even if only
 * part of it fits on the disk.
 */
import * as NodeFs from "node:fs"
import * as NodeNet from "node:net"
import type * as NodeStream from "node:stream"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as ExitCode from "./ExitCode.ts"

/** Whether the command fails without its output. */
let isNeeded = true
/** The exit code for the first failure. */
let failedWith: number | undefined

/** Checks every write from now on. */
export const check = (): void => {
  const stdout: NodeStream.Writable = process.stdout
  // Pipes and terminals are sockets and write everything; what is left are files and devices.
  if (!(stdout instanceof NodeNet.Socket)) stdout._write = writeAll
  stdout.on("error", onError)
}

const writeAll: NodeStream.Writable["_write"] = (bytes: Uint8Array, _encoding, callback) => {
  try {
    for (let written = 0; written < bytes.length;)
      written += NodeFs.writeSync(process.stdout.fd, bytes, written)
    callback()
  } catch (error) {
    callback(error instanceof Error ? error : new Error(String(error)))
  }
}

const onError = (error: NodeJS.ErrnoException): void => {
  if (failedWith !== undefined) return
  const isReaderGone = error.code === "EPIPE"
  failedWith = isReaderGone ? ExitCode.readerGone : ExitCode.failed
  if (!isNeeded || !isReaderGone) {
    const consequence = isNeeded ? "" : "; this process continues without it"
    process.stderr.write(`effect-raft: standard output cannot be written: ${error.message}${consequence}\n`)
  }
  // A command that still runs is interrupted.
  if (isNeeded) process.emit("SIGTERM")
}

/** For a process that does more than print: if standard output fails, it logs this once and continues. */
export const optional = <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    isNeeded = false
    return program
  })

/**
 * Prints a line, and waits while the reader is behind. Use it for unbounded output: `Console.log` buffers in
 * memory whatever the pipe does not accept.
 */
export const printLine = (line: string): Effect.Effect<void> => Effect.andThen(Console.log(line), drained)

const drained = Effect.callback<void>((resume) => {
  const { stdout } = process
  if (!stdout.writableNeedDrain) return resume(Effect.void)
  const stop = () => void stdout.off("drain", done).off("close", done)
  const done = () => {
    stop()
    resume(Effect.void)
  }
  stdout.on("drain", done).on("close", done)
  return Effect.sync(stop)
})

/** The exit code if required output was lost. */
export const failure = (): number | undefined => (isNeeded ? failedWith : undefined)

/** Calls back when everything is written or has failed. */
export const whenWritten = (callback: () => void): void => {
  // The stream reports an error some ticks after it has called back.
  process.stdout.write("", () => setImmediate(callback))
}
