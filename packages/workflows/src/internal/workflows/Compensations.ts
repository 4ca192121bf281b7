/**
 * Wraps Effect's workflow engine, so that a failed workflow records that its compensations run, and so that
 * no interrupt blocks them. After that record, the state machine refuses a plain retry, which would for
 * example charge for goods that a compensation has released.
 *
 * A compensation that is no activity leaves no trace of its own. Effect runs compensations as finalizers of
 * the workflow's scope, and they can't be told from harmless ones, so an operator can override the refusal.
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

const Compensating = DurableDeferred.make(compensatingName)

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => {
    // This runs before the finalizers do, so that no crash can leave them unrecorded.
    const note = WorkflowInstance.use(({ executionId, scope, workflow }) => {
      const runsFinalizers =
        scope.state._tag === "Open" && !Context.get(workflow.annotations, SuspendOnFailure)
      if (!runsFinalizers) return Effect.void
      const deferredName = compensatingName
      return inner.deferredDone(Compensating, {
        workflowName: workflow._tag,
        executionId,
        deferredName,
        exit: Exit.void
      })
    })
    return {
      ...inner,
      // While an interrupt is pending, Effect suspends each new activity until the workflow is `interrupted`.
      // A workflow that fails or completes first never gets that flag. Its finalizers can't suspend, so
      // Effect would replay it in an endless loop, and repeat their side effects.
      activityExecute: (activity, attempt) =>
        WorkflowInstance.use((instance) => {
          if (isClosingScope(instance)) instance.interrupted = true
          return inner.activityExecute(activity, attempt)
        }),
      register: aroundWorkflows(inner, (body) =>
        Effect.tapCause(body, (cause) => (Cause.hasInterruptsOnly(cause) ? Effect.void : note))
      )
    }
  })
)

/**
 * Whether Effect runs the finalizers of this instance's scope. Unlike `isEnding` in `Execution.ts`, it is
 * also true for a step's own finalizers, and false for an abandoned workflow, which must start no activity.
 */
const isClosingScope = (instance: WorkflowInstance["Service"]): boolean =>
  instance.scope.state._tag === "Closed" && !instance.abandoned
