/**
 * Handles an _unsaved result_: a step that must finish has done its work, but its result can't be encoded or
 * is too large, so a defect was saved in its place.
 *
 * The work is done, so that defect must not fail the workflow and undo its other steps. The workflow is
 * blocked instead (see `Blocking.ts`). An operator can then deploy a corrected release and retry, which
 * deletes the saved defect, and runs the step again.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { block } from "../workflows/Blocking.ts"
import { isEnding } from "../workflows/Execution.ts"
import { describeUnsavedResult, field } from "../workflows/Outcome.ts"
import type { Surroundings } from "./StepRunner.ts"

/**
 * Decides what follows the defect of a step that must finish. If this returns, the workflow gets the defect.
 */
export const handleDefect = Effect.fnUntraced(function* (
  stepName: string,
  defect: unknown,
  { execution, runner }: Surroundings
) {
  // The step may have replaced a plain activity that had died. A replay needs that defect to take the same
  // path.
  if (!isUnsavedResult(defect)) return
  // Only a retry removes the defect. A workflow that is ending or has an interrupt can't be retried, so if it
  // were blocked, it would stay so forever.
  if (isEnding(execution)) return
  if (yield* runner.hasInterrupt) return yield* endAsInterrupted
  return yield* block(execution, `${describeUnsavedResult(stepName)}: ${ErrorText.describeError(defect)}`)
})

/** Effect applies an interrupt when the workflow suspends. The steps of other branches may finish first. */
const endAsInterrupted = Effect.gen(function* () {
  yield* awaitRunningActivities
  return yield* Workflow.suspend(yield* WorkflowInstance)
})

/**
 * Waits until the current instance has no running activity. Effect offers that only through
 * `wrapActivityResult`, which does so after any effect whose value counts as a suspension.
 */
const awaitRunningActivities = Effect.suspend(() => {
  const countsAsSuspension = () => true
  return Workflow.wrapActivityResult(Effect.void, countsAsSuspension)
})

const unencodableName = "UnencodableResult"

class UnencodableResult extends Error {
  override readonly name = unencodableName
}

/** Wraps the code of a step that must finish. Its attempts never die, so a defect comes from the encoding. */
export const markDefect = <A, E, R>(code: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.catchDefect(code, (defect) => Effect.die(new UnencodableResult(ErrorText.describeError(defect))))

/**
 * A saved defect loses its class, so only its name identifies it. `OversizedMessages.ts` saves
 * `MessageTooLarge` in place of a result that is too large.
 */
const isUnsavedResult = (defect: unknown): boolean => {
  const name = field(defect, "name")
  return name === unencodableName || name === "MessageTooLarge"
}
