/**
 * Registers the undo of a step, for `StepActivity.ts`. An undo runs when the workflow ends, in two cases:
 *
 * - The workflow has failed, or was interrupted.
 * - The workflow has succeeded, but the step has no _result_ (a value or a declared error). For example, the
 *   step has died after its last attempt, and the workflow has caught that.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type { Execution } from "../workflows/Execution.ts"
import { activityNamed, type Surroundings } from "./StepRunner.ts"

interface UndoableStep<A, E, R, UndoServices> {
  readonly name: string
  readonly activity: Effect.Effect<A, E, R>
  readonly undoActivity: Effect.Effect<unknown, never, UndoServices>
}

/**
 * Registers the undo, and only then runs the step, because a step without a result may have done its work.
 */
export const runWithUndo = Effect.fnUntraced(function* <A, E, R, UndoServices>(
  { activity, name, undoActivity }: UndoableStep<A, E, R, UndoServices>,
  { execution, runner }: Surroundings
) {
  const activityId = yield* activityNamed(name)
  yield* reportIfNested(name, execution)

  /** Set when the step returns a result to the workflow. That spares `needsUndo` a lookup. */
  let hasReturned = false
  const noteReturn = Effect.sync(() => {
    hasReturned = true
  })

  const needsUndo = Effect.fnUntraced(function* (workflowExit: Exit.Exit<unknown, unknown>) {
    if (Exit.isFailure(workflowExit)) return true
    if (hasReturned || isSuperseded(execution)) return false
    // A step can have a result without returning it. Suppose that another branch of `Effect.all` fails during
    // a charge: the charge finishes and is saved, but the branch that waited for it is gone.
    const hasSavedResult = yield* runner.hasResult(activityId)
    return !hasSavedResult
  })

  yield* Workflow.addFinalizer(
    Effect.fnUntraced(function* (workflowExit) {
      if (yield* needsUndo(workflowExit)) yield* undoActivity
    })
  )
  return yield* activity.pipe(
    Effect.tap(noteReturn),
    Effect.tapError(() => noteReturn)
  )
})

/**
 * In a finalizer, whether a later execution (pass through the workflow's function) has replaced this one.
 * Each execution but the last has ended by suspending, and keeps that flag. Effect runs their finalizers too,
 * always with a successful exit. They must undo nothing, because only the last one knows the real outcome.
 */
const isSuperseded = (execution: Execution): boolean => execution.instance.suspended

/**
 * Each replay must register an undo again. But it skips the code inside a step or a `DurableDeferred.raceAll`
 * that already has a result, and so would lose an undo in there.
 */
const reportIfNested = Effect.fnUntraced(function* (name: string, execution: Execution) {
  if (!(yield* isInStepOrRace(execution))) return
  yield* execution.report(
    `the step "${name}" is inside another step or DurableDeferred.raceAll, where a replay loses its undo. ` +
      "Move it into the workflow's own function"
  )
})

/** Effect gives each step and each `DurableDeferred.raceAll` a `WorkflowInstance` of its own. */
const isInStepOrRace = (execution: Execution): Effect.Effect<boolean, never, WorkflowInstance> =>
  WorkflowInstance.useSync((instance) => instance !== execution.instance)
