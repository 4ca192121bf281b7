/** The exception behind a typed error. It is no field of the error's Schema, so it never leaves this process. */
import { messageOf } from "../../RaftError.ts"
import * as ErrorText from "./ErrorText.ts"
import { CommandDefect } from "./Handler.ts"

/** Sets `error.cause`. As in any `Error` it is not enumerable, so JSON omits it too. */
export const attach = <E extends Error>(error: E, cause: unknown): E =>
  cause instanceof Error ? Object.defineProperty(error, "cause", { value: cause, configurable: true }) : error

/** A copy of what a handler has thrown, whose stack trace begins with the command, because V8 calls every handler `apply`. */
export const inCommand = (machine: string, command: string, thrown: unknown): Error => {
  if (thrown instanceof CommandDefect && thrown.cause instanceof Error)
    return inCommand(machine, command, thrown.cause)
  const error = new Error(messageOf(thrown))
  if (thrown instanceof Error) attach(error, thrown.cause).name = thrown.name
  const frames = [`    at the command ${command} of ${machine}`, ...ErrorText.listFrames(thrown)]
  error.stack = [String(error), ...frames].join("\n")
  return error
}
