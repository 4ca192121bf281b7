/**
 * Wraps Effect's workflow engine, to suspend a workflow as failed if this release can't decode its results.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { CurrentExecution, isEnding, suspendAsFailed } from "./Execution.ts"

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    activityExecute: (activity, attempt) =>
      read(`the step "${activity.name}"`, inner.activityExecute(activity, attempt)),
    deferredResult: (deferred) => read(`the wait for "${deferred.name}"`, inner.deferredResult(deferred))
  }))
)

/** The call returns a saved failure as a value, so it dies of a `SchemaError` only while it decodes. */
const read = <A, E, R>(what: string, call: Effect.Effect<A, E, R>) =>
  Effect.tapDefect(call, (defect) =>
    CurrentExecution.use((execution) =>
      execution !== undefined && !isEnding(execution) && Schema.isSchemaError(defect)
        ? suspendAsFailed(execution, `this release can't decode ${what}: ${ErrorText.describeError(defect)}`)
        : Effect.void
    )
  )
