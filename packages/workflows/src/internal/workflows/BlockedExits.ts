/**
 * Wraps Effect's workflow engine, so that a blocked execution never ends its workflow. An execution is one
 * pass through the workflow's function, and it is blocked if it can't continue for now (see `Blocking.ts`).
 * It may have stopped halfway through a replay, before it has registered the refund of an earlier charge. If
 * it ended the workflow, that refund would be lost.
 *
 * So when the function of a blocked execution exits, we drop its result and suspend it. Effect then takes
 * three steps (in `ClusterWorkflowEngine` and `Workflow.intoResult`), and we add a _guard_ to two of them:
 *
 * 1. If the workflow has an interrupt, Effect sets `instance.interrupted`, which cancels the suspension.
 * 2. It closes the function's `Scope`. That runs the guard `abandonIfCompensating`.
 * 3. If the workflow is still suspended, it saves that. Otherwise it closes `instance.scope`, which runs the
 *    guard `abandonIfInterrupted`, and then the compensations.
 *
 * A guard that finds its case waits, and then abandons the execution: nothing is saved, no compensation runs,
 * and the workflow is replayed (see `Halting.ts`).
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { WorkflowEngine, type WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { isBlocked, reportCannotEnd } from "./Blocking.ts"
import { CompensationNote } from "./Compensations.ts"
import { aroundWorkflows } from "./EngineWrappers.ts"
import { CurrentExecution, type Execution } from "./Execution.ts"
import * as Halting from "./Halting.ts"

type Engine = WorkflowEngine["Service"]

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): Engine => ({
    ...inner,
    register: aroundWorkflows(inner, (body) => suspendIfBlocked(body, inner))
  }))
)

/**
 * Runs a workflow's function, and suspends it if it is blocked when it exits. A blocked function usually
 * exits by suspending. But it can have a result if, for example, a timeout around the blocked code has
 * fired.
 */
const suspendIfBlocked = <A, E, R>(
  body: Effect.Effect<A, E, R>,
  engine: Engine
): Effect.Effect<A, E, R | WorkflowInstance | Scope.Scope> =>
  Effect.uninterruptibleMask(
    Effect.fnUntraced(function* (restore) {
      const exit = yield* Effect.exit(restore(body))
      const execution = yield* CurrentExecution
      if (execution === undefined || !isBlocked(execution)) return yield* exit
      yield* registerGuardsForLater(execution, engine)
      return yield* Halting.suspendAfterSteps(execution)
    })
  )

/**
 * The guards are finalizers, and can't simply run now. The function's fiber is usually already interrupted,
 * which would cut their waits short, and step 1 has not happened yet.
 */
const registerGuardsForLater = Effect.fnUntraced(function* (execution: Execution, engine: Engine) {
  // This adds to the function's `Scope`.
  yield* Effect.addFinalizer(() => abandonIfCompensating(execution, engine))
  // A scope runs its newest finalizer first, so this one comes before all compensations.
  yield* Scope.addFinalizer(execution.instance.scope, abandonIfInterrupted(execution))
})

/**
 * A workflow that has begun its compensations must not wait for an operator's retry. Suppose that its charge
 * was declined, its runner stopped after releasing the goods, and this replay is blocked before the charge.
 * While the cluster still uses version 2 of `ClusterMachine`, that retry would need `--force`, and would then
 * repeat the charge. Without a suspension, a corrected release finishes the compensations by itself.
 */
const abandonIfCompensating = Effect.fnUntraced(function* (execution: Execution, engine: Engine) {
  const hasBegunCompensations = Option.isSome(yield* engine.deferredResult(CompensationNote))
  if (!hasBegunCompensations) return
  yield* reportCannotEnd(execution)
  return yield* Halting.abandonWhenRunnerStops(execution)
})

/**
 * How long a blocked execution with an interrupt waits for its replay. The replay may get further even under
 * this release: a step that has used up its attempts gets more of them once there is an interrupt.
 */
const replayDelay = "1 minute"

/** Leaves the workflow's interrupt to a later execution, which can register all the compensations. */
const abandonIfInterrupted = Effect.fnUntraced(function* (execution: Execution) {
  // The scope of a suspended execution is closed too, when a later execution ends the workflow.
  if (!execution.instance.interrupted) return
  yield* reportCannotEnd(execution)
  return yield* Halting.abandonAfter(Effect.sleep(replayDelay), execution)
})
