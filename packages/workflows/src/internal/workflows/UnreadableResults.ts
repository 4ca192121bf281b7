/**
 * Wraps Effect's workflow engine, so that a release which can't decode a saved result undoes nothing. The
 * result may be that of a step, a child or a deferred. Races and the jobs of queues save theirs in
 * deferreds.
 *
 * Effect would let the workflow die, and run its compensations. So a new required field in a Schema would
 * cancel every healthy order that was waiting, and a rollback would come too late. We suspend the workflow as
 * failed instead (see `Execution.ts`), so that a plain retry continues it after the rollback.
 *
 * A workflow that is compensating or being interrupted can't be suspended. It stays where it is until its
 * runner stops, and the next runner replays it. `UnreadablePayloads.ts` handles a workflow's payload.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import { MalformedMessage } from "effect/cluster/ClusterError"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { abandonCaller } from "../storage/Abandonment.ts"
import { CurrentExecution, type Execution, isEnding, suspendAsFailed } from "./Execution.ts"
import { compensatingName, interruptName } from "./Runs.ts"

const InterruptSignal = DurableDeferred.make(interruptName)
/** The note that a failed workflow saves before its compensations run (see `Compensations.ts`). */
const Compensating = DurableDeferred.make(compensatingName)

const make = Effect.gen(function* () {
  const inner = yield* WorkflowEngine

  /** Stops the current workflow, if there is one, because it can't decode `what`. */
  const stopWorkflow = Effect.fnUntraced(function* (what: string, error: unknown) {
    const execution = yield* CurrentExecution
    if (execution === undefined) return
    const reason = describeUnreadable(what, error)
    // Effect applies a pending interrupt when a workflow suspends. It would run only the compensations that
    // this execution has reached, and the others, such as the refund of the unreadable charge, would be lost.
    const hasInterrupt = yield* isSaved(InterruptSignal, execution)
    // A replay may not yet have reached the failure that an earlier execution has begun to compensate.
    const isCompensating = isEnding(execution) || (yield* isSaved(Compensating, execution))
    const maySuspend = !hasInterrupt && !isCompensating
    return yield* maySuspend ? suspendAsFailed(execution, reason) : waitForNextRunner(execution, reason)
  })

  const isSaved = (
    deferred: DurableDeferred.DurableDeferred<Schema.Void>,
    { instance }: Execution
  ): Effect.Effect<boolean> =>
    inner
      .deferredResult(deferred)
      .pipe(Effect.provideService(WorkflowInstance, instance), Effect.map(Option.isSome))

  /** `call` must return a saved failure as a value, so that only decoding makes it die of a `SchemaError`. */
  const read = <A, E, R>(what: string, call: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.tapDefect(call, (defect) =>
      Schema.isSchemaError(defect) ? stopWorkflow(what, defect) : Effect.void
    )

  return WorkflowEngine.of({
    ...inner,
    activityExecute: (activity, attempt) =>
      read(`the step "${activity.name}"`, inner.activityExecute(activity, attempt)),
    deferredResult: (deferred) => read(`the value of "${deferred.name}"`, inner.deferredResult(deferred)),
    poll: (workflow, executionId) =>
      read(`the result of ${workflow._tag}`, inner.poll(workflow, executionId)),
    execute: (workflow, options) =>
      Effect.tapDefect(
        inner.execute(workflow, options),
        Effect.fnUntraced(function* (defect) {
          if (!Schema.isSchemaError(defect) && !MalformedMessage.is(defect)) return
          // The child itself may have died of such an error, which its parent must see. `poll` returns that
          // as a value, and so tells the two cases apart.
          const polled = yield* Effect.exit(inner.poll(workflow, options.executionId))
          if (Exit.hasDies(polled)) yield* stopWorkflow(`the result of the child ${workflow._tag}`, defect)
        })
      )
  })
})

/** Tells an operator what is wrong and what to do. `error` is what Effect has failed with. */
export const describeUnreadable = (what: string, error: unknown): string => {
  const schemaError = MalformedMessage.is(error) ? error.cause : error
  const advice = "Roll back, or deploy a Schema that accepts the saved value"
  return `this release can't decode ${what}. ${advice}. ${ErrorText.describeError(schemaError)}`
}

/**
 * Waits until the runner stops or loses the shard. The workflow is then abandoned, so that it skips its other
 * compensations and saves no result.
 */
const waitForNextRunner = ({ instance, report }: Execution, reason: string): Effect.Effect<never> =>
  report(`it can't end yet, because ${reason}`).pipe(
    Effect.andThen(Effect.interruptible(Effect.never)),
    Effect.onInterrupt(() => Effect.provideService(abandonCaller, WorkflowInstance, instance))
  )

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(WorkflowEngine, make)
