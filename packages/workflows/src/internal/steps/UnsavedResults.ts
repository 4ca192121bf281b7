/**
 * Recognizes an _unsaved result_: a step that must finish has done its work, but its result can't be encoded
 * or is too large, so a defect was saved in its place. `StepActivity.ts` then blocks the workflow.
 *
 * Not every saved defect is one. The step may have replaced a plain activity that had died, and a replay must
 * get that defect again, to take the same path. A saved defect loses its class, so its name tells them
 * apart.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { field } from "../workflows/Outcome.ts"

const unencodableName = "UnencodableResult"

class UnencodableResult extends Error {
  override readonly name = unencodableName
}

/** Wraps the code of a step that must finish. Its attempts never die, so a defect comes from the encoding. */
export const markDefect = <A, E, R>(code: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.catchDefect(code, (defect) => Effect.die(new UnencodableResult(ErrorText.describeError(defect))))

/** `OversizedMessages.ts` saves `MessageTooLarge` in place of a result that is too large. */
export const isUnsavedResult = (defect: unknown): boolean => {
  const name = field(defect, "name")
  return name === unencodableName || name === "MessageTooLarge"
}
