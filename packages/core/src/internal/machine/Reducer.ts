/** Calls the handlers of a machine with an immutable state. */
import { CommandDefect } from "../model/Machine.ts"

/**
 * Calls a handler of an immutable state, which is unchanged after it throws, so that only this command fails.
 *
 * That is not safe when the stack or memory is exhausted. How deep a recursion can go depends on the process, so another
 * node may have applied the command, and the states would differ. Then the node stops.
 */
export const attempt = <A>(handle: () => A, command = "a command"): A => {
  try {
    return handle()
  } catch (cause) {
    throw isShortage(cause) ? new HandlerExhausted(command, cause) : new CommandDefect(cause)
  }
}

/** Whether the stack or the memory of this process is exhausted. */
export const isShortage = (cause: unknown): cause is RangeError =>
  cause instanceof RangeError && /call stack|allocation failed/i.test(cause.message)

class HandlerExhausted extends Error {
  constructor(command: string, cause: RangeError) {
    super(
      `the handler of ${command} used up the stack or the memory of this process (${cause.message}). The node stops, ` +
        "because others may have applied the command. Look for a recursion without end, and start all nodes with the " +
        "fixed binary: their data is intact, and they apply the command again",
      { cause }
    )
  }
}
