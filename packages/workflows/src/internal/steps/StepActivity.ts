/**
 * Runs a step in its workflow, for `Step.make`. A _step_ is one activity whose code is a loop of attempts
 * (`AttemptLoop.ts`). This file chooses the step's kind (`Kinds.ts`), and registers its undo.
 *
 * An undo runs when the workflow ends, in two cases:
 *
 * - The workflow has failed, or was interrupted.
 * - The workflow has succeeded, but the step has no result (a value or a declared error). For example, the
 *   step has died after its last attempt, and the workflow has caught that.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { block } from "../workflows/Blocking.ts"
import { type Execution, isEnding } from "../workflows/Execution.ts"
import { describeUnsavedResult } from "../workflows/Outcome.ts"
import * as AttemptLoop from "./AttemptLoop.ts"
import { type Kind, mayGiveUp, toKind } from "./Kinds.ts"
import { StepKind } from "./StepEngine.ts"
import type { Policy } from "./StepOptions.ts"
import { activityNamed, currentSurroundings, type Surroundings } from "./StepRunner.ts"
import { isUnsavedResult } from "./UnsavedResults.ts"

/** What the activity of a step, or of an undo, is made of. */
interface Work<R> {
  readonly name: string
  readonly execute: Effect.Effect<unknown, unknown, R>
  /** Without it, the value of `execute` is dropped. */
  readonly success?: Schema.Top | undefined
  readonly error?: Schema.Top | undefined
  readonly policy: Policy
}

export interface Definition<R> extends Work<R> {
  readonly undo?: Effect.Effect<unknown, unknown, R> | undefined
  readonly abortable?: boolean | undefined
}

export const run = Effect.fnUntraced(function* <R>(step: Definition<R>) {
  const surroundings = yield* currentSurroundings
  // A step inside a compensation runs as if it had no `undo`, so it must finish unless it is abortable. The
  // workflow's scope is closed by then, and would run the undo at once, before the step.
  const undo = isEnding(surroundings.execution) ? undefined : step.undo
  const kind = toKind({ isAbortable: step.abortable === true, hasUndo: undo !== undefined })
  const activity = toActivity(step, kind, surroundings)

  if (undo !== undefined) return yield* runWithUndo(activity, toUndoWork(step, undo), surroundings)
  if (mayGiveUp(kind)) return yield* activity
  return yield* Effect.tapDefect(activity, (defect) =>
    isUnsavedResult(defect) ? blockWorkflow(step.name, defect, surroundings) : Effect.void
  )
})

const toUndoWork = <R>({ name, policy }: Work<R>, undo: Effect.Effect<unknown, unknown, R>): Work<R> => ({
  name: `undo ${name}`,
  execute: undo,
  policy
})

/** Registers the undo before the step begins, because a step without a result may have done its work. */
const runWithUndo = Effect.fnUntraced(function* <R>(
  step: ReturnType<typeof toActivity<R>>,
  undo: Work<R>,
  surroundings: Surroundings
) {
  const { execution, runner } = surroundings
  const stepId = yield* activityNamed(step.name)
  yield* reportIfNested(step.name, execution)

  /** Set when the step returns a value or a declared error. That spares `needsUndo` a lookup. */
  let hasReturned = false
  const noteReturn = Effect.sync(() => {
    hasReturned = true
  })

  const needsUndo = Effect.fnUntraced(function* (workflowExit: Exit.Exit<unknown, unknown>) {
    if (Exit.isFailure(workflowExit)) return true
    if (hasReturned || wasReplayed(execution)) return false
    // If another branch has failed, the step may have saved a result that it could no longer return. Whether
    // it returns can differ in each replay, so what is saved decides.
    return !(yield* runner.hasResult(stepId))
  })

  const runUndo = Effect.orDie(toActivity(undo, "MustFinish", surroundings))
  yield* Workflow.addFinalizer((workflowExit) => Effect.asVoid(Effect.when(runUndo, needsUndo(workflowExit))))
  return yield* step.pipe(
    Effect.tap(noteReturn),
    Effect.tapError(() => noteReturn)
  )
})

/**
 * In a finalizer, whether a later execution (pass through the workflow's function) has replaced this one.
 * Each execution but the last has ended by suspending, and keeps that flag. Effect runs their finalizers too,
 * always with a successful exit. They must undo nothing, because only the last one knows the real outcome.
 */
const wasReplayed = (execution: Execution): boolean => execution.instance.suspended

/**
 * Each replay must register an undo again. But it skips the code inside a step or a `DurableDeferred.raceAll`
 * that already has a result, and so would lose an undo in there. Effect gives such code a `WorkflowInstance`
 * of its own, by which we recognize it.
 */
const reportIfNested = Effect.fnUntraced(function* (name: string, execution: Execution) {
  const instance = yield* WorkflowInstance
  if (instance === execution.instance) return
  yield* execution.report(
    `the step "${name}" is inside another step or DurableDeferred.raceAll, where a replay loses its undo. ` +
      "Move it into the workflow's own function"
  )
})

/**
 * Makes the workflow wait for an operator, because a step that must finish has died of an unsaved result
 * (`UnsavedResults.ts`). The work is done by then, so the workflow must not fail and undo the other steps. No
 * release can repair that defect, because it is saved. So a workflow that can no longer be retried is not
 * blocked: if it is ending, it gets the defect, and an interrupt ends it.
 */
const blockWorkflow = Effect.fnUntraced(function* (
  name: string,
  defect: unknown,
  { execution, runner }: Surroundings
) {
  if (isEnding(execution)) return
  if (yield* runner.hasInterrupt) return yield* suspendForInterrupt
  const reason = `${describeUnsavedResult(name)}: ${ErrorText.describeError(defect)}`
  return yield* block(execution, reason)
})

/** Waits for the steps in other branches, and then suspends, so that Effect applies the interrupt. */
const suspendForInterrupt = Effect.andThen(
  Workflow.wrapActivityResult(Effect.void, () => true),
  WorkflowInstance.use(Workflow.suspend)
)

const toActivity = <R>(work: Work<R>, kind: Kind, surroundings: Surroundings) => {
  const { error = Schema.Never, name, policy, success } = work
  const execute = success === undefined ? Effect.asVoid(work.execute) : work.execute
  return Activity.make({
    name,
    success,
    error,
    execute: AttemptLoop.run({ name, kind, policy, execute, isDeclared: Schema.is(error) }, surroundings),
    annotations: Context.make(StepKind, kind)
  })
}
