/**
 * Wraps Effect's workflow engine, so that a blocked execution (see `Blocking.ts`) never ends its workflow. It
 * may have stopped halfway through a replay, before it has registered the refund of an earlier charge. If it
 * ended the workflow, that refund would be lost.
 *
 * So when the function of a blocked execution exits, its result is dropped, and it is suspended. In two cases
 * a suspension won't do, and the execution is abandoned instead (see `Halting.ts`):
 *
 * - An earlier execution has begun the compensations: `abandonIfCompensating`.
 * - The workflow has an interrupt: `abandonIfInterrupted`.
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
      yield* beforeSavingResult(abandonIfCompensating(execution, engine))
      yield* beforeCompensations(execution, abandonIfInterrupted(execution))
      return yield* Halting.suspendAfterSteps(execution)
    })
  )

/** Effect closes the function's `Scope` before it saves any result, even a suspension. */
const beforeSavingResult = <R>(check: Effect.Effect<void, never, R>) => Effect.addFinalizer(() => check)

/**
 * Effect runs the compensations by closing `instance.scope`, and only if the workflow ends. The newest
 * finalizer runs first.
 */
const beforeCompensations = ({ instance }: Execution, check: Effect.Effect<void>): Effect.Effect<void> =>
  Scope.addFinalizer(instance.scope, check)

/**
 * An earlier execution may have failed and begun its compensations, and this replay is blocked before it has
 * reached that failure. If it were suspended, the compensation note (see `Compensations.ts`) would forbid the
 * retry that it needs.
 */
const abandonIfCompensating = Effect.fnUntraced(function* (execution: Execution, engine: Engine) {
  const note = yield* engine.deferredResult(CompensationNote)
  if (Option.isNone(note)) return
  yield* reportCannotEnd(execution)
  return yield* Halting.abandonWhenRunnerStops(execution)
})

/**
 * How long a blocked execution with an interrupt waits for its replay. The replay may get further even under
 * this release: a step that has used up its attempts gets more of them once there is an interrupt.
 */
const replayDelay = "1 minute"

/**
 * Leaves the workflow's interrupt to a later execution. Effect applies an interrupt after the function has
 * suspended (see `InterruptFlag.ts`), so a check before the suspension could miss one.
 */
const abandonIfInterrupted = Effect.fnUntraced(function* (execution: Execution) {
  const { abandoned, interrupted } = execution.instance
  // It is already left to a replay, as when its runner is stopping. Waiting would only delay that.
  if (abandoned) return
  if (!interrupted) return
  yield* reportCannotEnd(execution)
  return yield* Halting.abandonAfter(Effect.sleep(replayDelay), execution)
})
