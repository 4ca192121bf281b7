/**
 * Wraps Effect's workflow engine, so that a failed workflow saves a _compensation note_ before its
 * compensations run. Once it has a note, the state machine refuses a plain retry, which would for example
 * charge for goods that a compensation has released. Without the note, a compensation that is not an activity
 * would leave no trace.
 *
 * Effect runs compensations as finalizers of the workflow's scope, and they can't be told from harmless
 * finalizers. So any finalizer causes a note, and an operator can override the refusal.
 *
 * The note is a deferred that nobody awaits. Unlike a new command, that can be saved in every version of the
 * state machine.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import { SuspendOnFailure } from "effect/workflow/Workflow"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { aroundWorkflows } from "./EngineWrappers.ts"
import { compensatingName } from "./Runs.ts"

export const CompensationNote = DurableDeferred.make(compensatingName)

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => {
    // This runs as a part of the function, and so before any finalizer. A crash can't come between a
    // compensation and its note.
    const noteIfCompensating = Effect.fnUntraced(function* (cause: Cause.Cause<unknown>) {
      const instance = yield* WorkflowInstance
      if (!failureRunsFinalizers(instance, cause)) return
      yield* inner.deferredDone(CompensationNote, {
        workflowName: instance.workflow._tag,
        executionId: instance.executionId,
        deferredName: compensatingName,
        exit: Exit.void
      })
    })
    return {
      ...inner,
      register: aroundWorkflows(inner, (body) => Effect.tapCause(body, noteIfCompensating))
    }
  })
)

/** Whether a function that has exited with `cause` fails its workflow, and has finalizers that then run. */
const failureRunsFinalizers = (
  { scope, workflow }: WorkflowInstance["Service"],
  cause: Cause.Cause<unknown>
): boolean => {
  // A function that suspends exits with an interruption too.
  const hasFailed = !Cause.hasInterruptsOnly(cause)
  // With this annotation, Effect suspends a workflow that fails, and runs none of its compensations.
  const suspendsInstead = Context.get(workflow.annotations, SuspendOnFailure)
  // A scope is "Empty" until it gets its first finalizer, and then "Open".
  const hasFinalizers = scope.state._tag === "Open"
  return hasFailed && !suspendsInstead && hasFinalizers
}
