/**
 * Wraps Effect's workflow engine, so that a workflow's interrupt never stops the steps and children of its
 * _finalizers_: its compensations, and the code of `Workflow.addFinalizer` or `Effect.acquireRelease` that
 * runs when it ends.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { CurrentExecution, hasBegunFinalizers, isEnding } from "./Execution.ts"
import { despiteInterrupt } from "./InterruptFlag.ts"

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    activityExecute: (activity, attempt) => shieldFinalizerStep(inner.activityExecute(activity, attempt)),
    execute: (workflow, options) => shieldFinalizerChild(inner.execute(workflow, options))
  }))
)

/**
 * A finalizer's step runs even if an interrupt is pending (see `InterruptFlag.ts`). Suppose that an order is
 * interrupted during its last step, which then fails. The failure ends the order, so the interrupt stays
 * pending. Effect would suspend the refund, and replay the order and its finalizers in an endless loop.
 */
const shieldFinalizerStep = Effect.fnUntraced(function* <A, E, R>(step: Effect.Effect<A, E, R>) {
  const { abandoned } = yield* WorkflowInstance
  // An abandoned workflow is left to the next runner, which will run its finalizers.
  if (abandoned) return yield* step
  if (yield* isInFinalizer) return yield* despiteInterrupt(step)
  return yield* step
})

/**
 * A finalizer's child is not interrupted with its parent. Otherwise a compensation that is replayed after a
 * crash would interrupt the refund that it had started before.
 */
const shieldFinalizerChild = Effect.fnUntraced(function* <A, E, R>(child: Effect.Effect<A, E, R>) {
  if (yield* isInFinalizer) return yield* unlinkFromParent(child)
  return yield* child
})

/**
 * Effect passes a parent's interrupt on to its child when the `Scope` in which the child was started is
 * closed, or at once if it is already closed. So this gives the child a `Scope` that is never closed.
 */
const unlinkFromParent = <A, E, R>(child: Effect.Effect<A, E, R>) => Scope.provide(child, Scope.makeUnsafe())

/** Whether the calling code belongs to a finalizer of the workflow, or to a finalizer of one of its steps. */
const isInFinalizer: Effect.Effect<boolean> = Effect.gen(function* () {
  const execution = yield* CurrentExecution
  if (execution !== undefined && isEnding(execution)) return true
  // A step has an instance of its own, whose finalizers run when the step ends, while the workflow continues.
  const instance = yield* Effect.serviceOption(WorkflowInstance)
  return Option.exists(instance, hasBegunFinalizers)
})
