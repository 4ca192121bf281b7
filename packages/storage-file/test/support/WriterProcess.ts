/** A real process that appends entry after entry to a store in real files. */
import * as Effect from "effect/Effect"
import { fileURLToPath } from "node:url"
import { start, until } from "../../../../tests/support/Command.ts"
import { segmentBytes } from "./Stores.ts"

const program = fileURLToPath(new URL("./writer-child.ts", import.meta.url))

/**
 * Starts a process that writes entry after entry, and waits until it has acknowledged `atLeast`. With
 * `userId` the process becomes that user before it opens the store. `kill` returns the last index that it has
 * acknowledged.
 */
export const startWriter = Effect.fnUntraced(function* (directory: string, atLeast: number, userId?: number) {
  const args = [directory, segmentBytes, ...(userId === undefined ? [] : [userId])].map(String)
  const { ended, kill, stderr, stdout } = yield* start(args, "", { program })
  const acknowledged = Effect.sync(() => Number(stdout().split("\n").at(-2) ?? 0))
  yield* Effect.raceFirst(
    until(Effect.map(acknowledged, (index) => index >= atLeast)),
    Effect.flatMap(ended, (code) => Effect.fail(new Error(`the writer ended with ${code}: ${stderr()}`)))
  )
  return {
    kill: Effect.sync(() => kill("SIGKILL")).pipe(Effect.andThen(ended), Effect.andThen(acknowledged))
  }
})
