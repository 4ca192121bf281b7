/**
 * Handles an _unsaved result_: a step has done its work, but its result can't be encoded or is too large, so
 * a defect is saved in its place. That defect must not fail the workflow and undo its other steps. This
 * applies to the steps that must finish, which have neither `undo` nor `abortable` (see `Kinds.ts`).
 *
 * 1. Before the defect is saved, it gets a name that says what has happened. `StepEngine.ts` applies
 *    {@link markDefect} for a failed encoding, and `OversizedMessages.ts` names a result that is too large.
 * 2. Whenever the workflow reads the saved defect, `StepActivity.ts` calls {@link handleDefect}. That blocks
 *    the workflow: it is suspended until an operator retries it (see `Blocking.ts`).
 * 3. The operator deploys a corrected release and retries, which deletes the defect and runs the step again.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { block } from "../workflows/Blocking.ts"
import { isEnding } from "../workflows/Execution.ts"
import { describeUnsavedResult, field } from "../workflows/Outcome.ts"
import type { Surroundings } from "./StepRunner.ts"

// --- before the defect is saved -------------------------------------------------------------------------

const unencodableName = "UnencodableResult"
const tooLargeName = "MessageTooLarge"

class UnencodableResult extends Error {
  override readonly name = unencodableName
}

/**
 * Renames each defect of `runAndEncode`, which makes the step's attempts and then encodes the result. Only
 * the encoding can die: if the user's code dies, `AttemptLoop.ts` makes another attempt or blocks the
 * workflow.
 */
export const markDefect = <A, E, R>(runAndEncode: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.catchDefect(runAndEncode, (defect) =>
    Effect.die(new UnencodableResult(ErrorText.describeError(defect)))
  )

// --- when the workflow reads the defect -----------------------------------------------------------------

/**
 * Keeps the defect of an unsaved result from the workflow's code. If this returns, the code gets the defect.
 */
export const handleDefect = Effect.fnUntraced(function* (
  stepName: string,
  defect: unknown,
  { execution, runner }: Surroundings
) {
  if (!isUnsavedResult(defect)) return
  // Only a retry removes the defect. A workflow that is running its compensations or has an interrupt can't
  // be retried, so if it were blocked, it would stay so forever.
  if (isEnding(execution)) return
  if (yield* runner.hasInterrupt) return yield* suspendForInterrupt
  return yield* block(execution, `${describeUnsavedResult(stepName)}: ${ErrorText.describeError(defect)}`)
})

/**
 * A saved defect loses its class, so only its name identifies it.
 *
 * A step can also read other defects. Suppose that the application's last release had `Activity.make` with
 * the same name here, which died, and the workflow caught that defect. Its replay must catch it again.
 */
const isUnsavedResult = (defect: unknown): boolean => {
  const name = field(defect, "name")
  return name === unencodableName || name === tooLargeName
}

/**
 * Suspends the workflow, whereupon Effect applies its interrupt. These are the two calls that Effect's own
 * `Activity` makes when the engine answers `Suspended`.
 */
const suspendForInterrupt = Effect.gen(function* () {
  const answer = Effect.succeed(new Workflow.Suspended({}))
  // For a suspension, this waits until the other branches have finished their steps and started their
  // children. `execution.noRunningSteps` ignores children, and inside another step it would never open.
  yield* Workflow.wrapActivityResult(answer, ({ _tag }) => _tag === "Suspended")
  return yield* Workflow.suspend(yield* WorkflowInstance)
})
