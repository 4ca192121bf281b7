/**
 * Wraps Effect's workflow engine, so that a release which can't decode a saved result undoes nothing. The
 * result may be that of a step, a child or a deferred. Races and the jobs of queues save theirs in
 * deferreds.
 *
 * Effect would let the workflow die, and run its compensations. So a new required field in a Schema would
 * cancel every healthy order that was waiting, and a rollback would come too late. We block the workflow
 * instead (see `Blocking.ts`), so that it can continue after the rollback.
 *
 * `UnreadablePayloads.ts` does the same for a workflow's payload.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import { MalformedMessage } from "effect/cluster/ClusterError"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { block } from "./Blocking.ts"
import { CurrentExecution } from "./Execution.ts"

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    activityExecute: (activity, attempt) =>
      blockIfUnreadable(`the step "${activity.name}"`, inner.activityExecute(activity, attempt)),
    deferredResult: (deferred) =>
      blockIfUnreadable(`the value of "${deferred.name}"`, inner.deferredResult(deferred)),
    poll: (workflow, executionId) =>
      blockIfUnreadable(`the result of ${workflow._tag}`, inner.poll(workflow, executionId)),
    execute: (child, options) =>
      blockIfChildUnreadable(
        child._tag,
        inner.execute(child, options),
        inner.poll(child, options.executionId)
      )
  }))
)

/**
 * `read` is a call of the engine that returns a saved outcome as a value, even if that outcome is a defect.
 * So if `read` itself dies of a `SchemaError`, the engine has failed to decode the outcome.
 */
const blockIfUnreadable = <A, E, R>(what: string, read: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.tapDefect(read, (defect) =>
    Schema.isSchemaError(defect) ? blockCurrentWorkflow(what, defect) : Effect.void
  )

/**
 * `execute` can die of a decoding error for two reasons, which `poll` tells apart:
 *
 * - The child's saved result can't be decoded. Then `poll` dies too, and the parent is blocked.
 * - The child's own code has died of that error, for example while it parsed an HTTP response. Then `poll`
 *   succeeds, and the parent gets the defect, as it would get any other.
 */
const blockIfChildUnreadable = <A, E, R, PollServices>(
  childName: string,
  execute: Effect.Effect<A, E, R>,
  poll: Effect.Effect<unknown, never, PollServices>
): Effect.Effect<A, E, R | PollServices> =>
  Effect.tapDefect(
    execute,
    Effect.fnUntraced(function* (defect) {
      const isDecodingError = Schema.isSchemaError(defect) || MalformedMessage.is(defect)
      if (!isDecodingError) return
      const isUnreadable = Exit.hasDies(yield* Effect.exit(poll))
      if (isUnreadable) yield* blockCurrentWorkflow(`the result of the child ${childName}`, defect)
    })
  )

/** Outside a workflow, as in a route that polls, this does nothing, and the caller gets the defect. */
const blockCurrentWorkflow = (what: string, error: unknown): Effect.Effect<void> =>
  CurrentExecution.use((execution) =>
    execution === undefined ? Effect.void : block(execution, describeUnreadable(what, error))
  )

/** Tells an operator what is wrong and what to do. `error` is what Effect has failed with. */
export const describeUnreadable = (what: string, error: unknown): string => {
  const schemaError = MalformedMessage.is(error) ? error.cause : error
  const advice = "Roll back, or deploy a Schema that accepts the saved value"
  return `this release can't decode ${what}. ${advice}. ${ErrorText.describeError(schemaError)}`
}
