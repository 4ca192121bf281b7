/**
 * Runs `writer-child.ts`, which appends entries to a store in real files, as a child process. The tests use
 * it to kill a writer at any moment, and to have another process hold a directory's lock.
 */
import * as Effect from "effect/Effect"
import { fileURLToPath } from "node:url"
import { start, until } from "../../../../tests/support/Command.ts"
import { segmentBytes } from "./Stores.ts"

const program = fileURLToPath(new URL("./writer-child.ts", import.meta.url))

/**
 * Starts the child process, and waits until it has acknowledged the entry with the index `atLeast`. Fails
 * with the process's error output if it ends before that. With `userId`, the process becomes that user before
 * it opens the store.
 *
 * The returned `kill` sends SIGKILL, waits for the process to end, and returns the last acknowledged index.
 */
export const startWriter = Effect.fnUntraced(function* (directory: string, atLeast: number, userId?: number) {
  const args = [directory, segmentBytes, ...(userId === undefined ? [] : [userId])].map(String)
  const { ended, kill, stderr, stdout } = yield* start(args, "", { program })
  // The process prints one index per line. What follows the last newline is empty or incomplete.
  const lastAcknowledged = Effect.sync(() => Number(stdout().split("\n").at(-2) ?? 0))
  yield* Effect.raceFirst(
    until(Effect.map(lastAcknowledged, (index) => index >= atLeast)),
    Effect.flatMap(ended, (code) => Effect.fail(new Error(`the writer ended with ${code}: ${stderr()}`)))
  )
  return {
    kill: Effect.sync(() => kill("SIGKILL")).pipe(Effect.andThen(ended), Effect.andThen(lastAcknowledged))
  }
})
