/**
 * Records the last few commands that one state machine has applied, for the dashboard's `GET /activity`.
 *
 * This runs for every command, even while no page is open, so it records no payloads. `Activity` reads those
 * from the log when a page asks for them.
 */
import type { MachineService } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type { MachineActivity } from "./Contract.ts"

const keptCommands = 8

const maxErrorTagLength = 100

/** Returns the recorded commands, the newest first. */
export type LastCommands = Effect.Success<ReturnType<typeof make>>

/** Records the commands of a state machine until the Scope closes. */
export const make = Effect.fnUntraced(function* ({ replica }: MachineService) {
  /** A ring buffer, in which each new command overwrites the oldest once there are `keptCommands`. */
  const ring: Array<MachineActivity["last"][number]> = []
  let recordedCount = 0

  replica.runs.onCommand = (name = "(undecodable)", result, { index, timestampMillis }) => {
    let error: string | null = null
    if (!("isError" in result)) {
      // The result is a `CommandFailed`: for example, the handler has thrown.
      error = result._tag
    } else if (result.isError) {
      // The command has returned an error. Keep only its tag, because its fields are the application's data.
      error = Predicate.hasProperty(result.value, "_tag")
        ? String(result.value._tag).slice(0, maxErrorTagLength)
        : "Error"
    }
    ring[recordedCount % keptCommands] = { index, atMillis: timestampMillis, name, error, payload: null }
    recordedCount += 1
  }
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      replica.runs.onCommand = undefined
    })
  )

  return () => ring.toSorted((a, b) => b.index - a.index)
})
