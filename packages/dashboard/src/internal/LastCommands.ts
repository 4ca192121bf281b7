/** Keeps the last commands that one state machine has applied, without payloads. */
import type { MachineService } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type { MachineActivity } from "./Contract.ts"

const keptCommands = 8

export type LastCommands = Effect.Success<ReturnType<typeof make>>

/** Records until the Scope closes. */
export const make = Effect.fnUntraced(function* ({ replica }: MachineService) {
  /** A ring. */
  const last: Array<MachineActivity["last"][number]> = []
  let total = 0

  replica.runs.onCommand = (name = "(undecodable)", result, { index, timestampMillis }) => {
    let error: string | null = null
    if (!("isError" in result)) error = result._tag
    else if (result.isError) {
      // Only its name, because the fields of an error are the application's data.
      error = Predicate.hasProperty(result.value, "_tag") ? String(result.value._tag).slice(0, 100) : "Error"
    }
    last[total++ % keptCommands] = { index, atMillis: timestampMillis, name, error, payload: null }
  }
  yield* Effect.addFinalizer(() => Effect.sync(() => (replica.runs.onCommand = undefined)))

  return () => last.toSorted((a, b) => b.index - a.index)
})
