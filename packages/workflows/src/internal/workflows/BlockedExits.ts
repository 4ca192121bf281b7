/**
 * Wraps Effect's workflow engine, so that a blocked execution never ends its workflow. An execution is one
 * pass through the workflow's function, and it is blocked if it can't continue for now (see `Blocking.ts`).
 * It may have stopped halfway through a replay, before it has registered the refund of an earlier charge. If
 * it ended the workflow, that refund would be lost.
 *
 * So when the function of a blocked execution exits, we drop its result and suspend it, and it waits for an
 * operator's retry. In two cases, that suspension must not take effect:
 *
 * - Someone has interrupted the workflow. Effect would turn the suspension into the workflow's end.
 * - The workflow had already begun its compensations when this replay was blocked.
 *
 * For each case, we register a finalizer, its _guard_. Effect runs the guards after the function has
 * suspended, and before it saves anything (see `Execution.ts`). If its case applies, a guard abandons the
 * execution: nothing is saved, no compensation runs, and the workflow is replayed later (see `Halting.ts`).
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { WorkflowEngine, type WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ActivationScope } from "./Activations.ts"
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
 * The guards are finalizers, and can't simply run now. They wait, which the function's fiber no longer can
 * once it has suspended. And Effect finds out only later whether someone has called `Workflow.interrupt`.
 */
const registerGuardsForLater = Effect.fnUntraced(function* (execution: Execution, engine: Engine) {
  // This adds to the function's `Scope`.
  yield* Effect.addFinalizer(() => abandonIfCompensating(execution, engine))
  // A scope runs its newest finalizer first, so this one comes before all compensations.
  yield* Scope.addFinalizer(execution.instance.scope, abandonIfInterrupted(execution))
})

/**
 * A workflow that was halfway through its compensations has already failed, and only has to finish them. If
 * it suspended, it would need an operator's retry. Instead it waits until this runner stops, as it does when
 * the corrected release is deployed. The next runner then replays it, and finishes the compensations.
 *
 * A workflow saves the deferred `CompensationNote` before its first compensation.
 */
const abandonIfCompensating = Effect.fnUntraced(function* (execution: Execution, engine: Engine) {
  const hasBegunCompensations = Option.isSome(yield* readStoredNote(engine))
  if (!hasBegunCompensations) return
  yield* reportCannotEnd(execution)
  return yield* Halting.abandonWhenRunnerStops(execution)
})

/**
 * Reads the note from the storage. Without an `ActivationScope`, the engine skips its cache of deferreds,
 * which may still have a note that an operator's retry has deleted.
 */
const readStoredNote = (engine: Engine) =>
  Effect.updateContext(
    engine.deferredResult(CompensationNote),
    (context: Context.Context<WorkflowInstance>) => Context.omit(ActivationScope)(context)
  )

/**
 * How long a blocked execution with an interrupt waits for its replay. The replay may get further even under
 * this release: a step that has used up its attempts keeps trying if its workflow has an interrupt (see
 * `steps/AttemptLoop.ts`).
 */
const replayDelay = "1 minute"

/**
 * Effect turns the suspension of an interrupted workflow into its end, and would now run the compensations
 * that this execution has registered. This leaves the interrupt to a later one, which can register them all.
 */
const abandonIfInterrupted = Effect.fnUntraced(function* (execution: Execution) {
  // Without an interrupt, this execution has suspended long ago. Its scope is closing only because a later
  // execution is ending the workflow, which must not be held up.
  if (!execution.instance.interrupted) return
  yield* reportCannotEnd(execution)
  return yield* Halting.abandonAfter(Effect.sleep(replayDelay), execution)
})
