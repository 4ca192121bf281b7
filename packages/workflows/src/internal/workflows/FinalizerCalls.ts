/**
 * Wraps Effect's workflow engine, so that a workflow's interrupt never stops the steps and children of its
 * compensations and other finalizers.
 *
 * Effect sets the flag `instance.interrupted` when an interrupt ends the workflow. It reads the flag in two
 * places, and both can go wrong in a finalizer. See `executeStep` and `executeChild`.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { CurrentExecution, isEnding } from "./Execution.ts"

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    activityExecute: (activity, attempt) => executeStep(inner.activityExecute(activity, attempt)),
    execute: (workflow, options) => executeChild(inner.execute(workflow, options))
  }))
)

/**
 * If a workflow has an interrupt but not the flag, Effect suspends each new step. Suppose that an order is
 * interrupted during its last step, which then fails. The failure ends the order, so it never gets the flag,
 * and its refund is suspended. Effect would then replay the order and its finalizers in an endless loop.
 *
 * So a finalizer's step always gets the flag, since an interrupt may arrive at any moment. The workflow's
 * outcome is already decided, so the flag doesn't change it.
 */
const executeStep = Effect.fnUntraced(function* <A, E, R>(step: Effect.Effect<A, E, R>) {
  const instance = yield* WorkflowInstance
  // An abandoned workflow is left to the next runner, so nothing needs to let its steps through.
  if (instance.abandoned) return yield* step
  if (isRunningFinalizers(instance)) {
    instance.interrupted = true
    return yield* step
  }
  // A step inside a finalizer's step sees the instance of that outer step, whose scope is still open.
  const execution = yield* CurrentExecution
  const isInsideFinalizer = execution !== undefined && isEnding(execution)
  return yield* isInsideFinalizer ? despiteInterrupt(step) : step
})

/**
 * Makes the engine execute one step although its workflow has an interrupt. The flag is set on a copy of the
 * instance, so that nothing else sees it.
 *
 * If Effect stops reading the flag, the test of "an interrupt and a change of runner" fails.
 */
export const despiteInterrupt = <A, E, R>(step: Effect.Effect<A, E, R>) =>
  WorkflowInstance.use((instance) =>
    Effect.provideService(step, WorkflowInstance, { ...instance, interrupted: true })
  )

/**
 * Effect adds a finalizer to the current `Scope`, which interrupts the child if the parent has the flag. In a
 * compensation, that `Scope` is already closed, so the finalizer runs at once. If the compensation is
 * replayed after a crash, it would thus interrupt the refund that it had started before.
 *
 * So a finalizer's child gets a `Scope` that is never closed.
 */
const executeChild = Effect.fnUntraced(function* <A, E, R>(child: Effect.Effect<A, E, R>) {
  const parent = yield* Effect.serviceOption(WorkflowInstance)
  if (!Option.exists(parent, isRunningFinalizers)) return yield* child
  return yield* Scope.provide(child, Scope.makeUnsafe())
})

/** A scope counts as closed from just before its first finalizer. */
const isRunningFinalizers = (instance: WorkflowInstance["Service"]): boolean =>
  instance.scope.state._tag === "Closed"
