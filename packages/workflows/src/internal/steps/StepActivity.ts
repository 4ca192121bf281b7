/**
 * Runs a step in its workflow, for `Step.make`. A _step_ is one activity whose code is a loop of attempts
 * (`AttemptLoop.ts`). This file chooses the step's kind (`Kinds.ts`), and arranges its undo.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { type Execution, isEnding, suspendAsFailed } from "../workflows/Execution.ts"
import * as AttemptLoop from "./AttemptLoop.ts"
import type { Kind } from "./Kinds.ts"
import { StepKind } from "./StepEngine.ts"
import type { Policy } from "./StepOptions.ts"
import { currentSurroundings, type Surroundings } from "./StepRunner.ts"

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
  const { abortable = false, undo } = step
  // Nothing undoes a compensation. The workflow's scope is closed, so it would run a new finalizer at once.
  if (undo !== undefined && !isEnding(surroundings.execution))
    return yield* runWithUndo(step, abortable ? "Abortable" : "Undoable", undo, surroundings)
  if (abortable) return yield* toActivity(step, "Abortable", surroundings)
  return yield* runToResult(step, surroundings)
})

/**
 * Runs a step that is undone when the workflow ends, unless the workflow has got its result and succeeds. The
 * undo is registered first, because a step without a result may still have done its work.
 */
const runWithUndo = Effect.fnUntraced(function* <R>(
  step: Work<R>,
  kind: Kind,
  undo: Effect.Effect<unknown, unknown, R>,
  surroundings: Surroundings
) {
  const { execution } = surroundings
  const { name, policy } = step
  const undoStep = toActivity({ name: `undo ${name}`, execute: undo, policy }, "MustFinish", surroundings)
  yield* reportIfNested(name, execution)

  let hasResult = false
  yield* Workflow.addFinalizer((workflowExit) => {
    // Effect also runs the finalizers of the earlier passes through the workflow's function, which have
    // suspended. It gives them a successful exit, whatever becomes of the workflow.
    const wasGivenUp = !hasResult && !execution.instance.suspended
    return Exit.isFailure(workflowExit) || wasGivenUp ? Effect.orDie(undoStep) : Effect.void
  })
  const noteResult = Effect.sync(() => {
    hasResult = true
  })
  return yield* toActivity(step, kind, surroundings).pipe(
    Effect.tap(noteResult),
    Effect.tapError(() => noteResult)
  )
})

/**
 * An undo is registered again by each replay. But a replay skips the code of a step or a saved race that has
 * its result, and so would lose an undo in there. Such code has a `WorkflowInstance` of its own.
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
 * Runs a step that must finish. Its attempts never die, but its activity does if the result can't be encoded
 * or is too large. The work is done by then, so the workflow must not fail and undo the other steps.
 */
const runToResult = <R>(step: Work<R>, surroundings: Surroundings) =>
  Effect.tapDefect(toActivity(step, "MustFinish", surroundings), (defect) => {
    const { execution } = surroundings
    const reason = `the step "${step.name}" has run, but has no result: ${ErrorText.describeError(defect)}`
    return isEnding(execution) ? Effect.void : suspendAsFailed(execution, reason)
  })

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
