/**
 * Stops a workflow that can't continue now, but may later, without undoing anything. For example, this
 * release can't decode a saved result, or the gate has refused a call. Such an execution (one pass through
 * the workflow's function, see `Execution.ts`) is _blocked_. Two rules hold for it:
 *
 * - **Its code can't catch that,** or it would take another branch and save the results. So it starts no step
 *   or child, and no race gets a winner. Only the steps that are already running may finish.
 * - **It never ends its workflow.** It may have stopped halfway through a replay, before it has registered
 *   the refund of an earlier charge. If it ended the workflow, that refund would be lost.
 *
 * Usually the workflow is suspended. An operator sees it as failed, with the reason. No signal or timer wakes
 * it, and a plain retry continues it.
 *
 * That is not possible if the workflow has an interrupt, or has begun its compensations. There the execution
 * waits, and is then abandoned: it saves no result, and the workflow is replayed.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { abandonCaller, interruptAsAbandoned } from "../storage/Abandonment.ts"
import { CompensationNote } from "./Compensations.ts"
import { aroundWorkflows } from "./EngineWrappers.ts"
import { CurrentExecution, CurrentStep, type Execution, isEnding, type Part, phaseOf } from "./Execution.ts"
import { blockedErrorName } from "./Outcome.ts"

/** The error that an operator sees for a blocked workflow. A retry recognizes it by its name. */
export class WorkflowBlocked extends Error {
  override readonly name = blockedErrorName
}

/** The blocked executions, each with its first reason. */
const reasons = new WeakMap<Execution, string>()

/** Blocks the execution, from anywhere in its code and in any phase. The operator will read `reason`. */
export const block = Effect.fnUntraced(function* (execution: Execution, reason: string) {
  if (!reasons.has(execution)) {
    reasons.set(execution, reason)
    if (isEnding(execution)) {
      yield* reportCannotEnd(execution)
    } else {
      execution.instance.failed = true
      execution.instance.cause = Cause.die(new WorkflowBlocked(reason))
      yield* execution.report(`it waits for a retry, because ${reason}`)
    }
  }
  // Inside a step, only that step is suspended here. The code that waits for it then calls `stopIfBlocked`.
  const step = yield* CurrentStep
  if (step !== undefined && !isEnding(execution)) return yield* suspend(step)
  return yield* stop(execution)
})

/** Keeps the calling code of a blocked execution from continuing. */
const stop = (execution: Execution): Effect.Effect<never> => {
  switch (phaseOf(execution)) {
    case "Running":
      // Another branch of `Effect.all` may be running a charge, whose outcome is unknown if it is cut off.
      return Effect.andThen(execution.noRunningSteps.await, suspend(execution))
    case "Suspended":
      // The caller has outlasted the function, as a detached fiber does. Nothing else is left to stop.
      return Effect.interrupt
    case "Ending":
      // Only another release can help, so wait until the runner stops. A replay before that would needlessly
      // repeat the compensations that aren't steps.
      return abandonAfter(Effect.never, execution)
  }
}

/** `Workflow.suspend` alone would interrupt only the current fiber, which may be one branch of a race. */
const suspend = ({ fiber, instance }: Part): Effect.Effect<never> =>
  Effect.suspend(() => {
    instance.suspended = true
    fiber.interruptUnsafe(fiber.id)
    return Workflow.suspend(instance)
  })

/**
 * Abandons an execution whose function has exited, as soon as `wait` is over or is interrupted, so that it
 * skips its remaining compensations and saves no result.
 */
const abandonAfter = (wait: Effect.Effect<void>, execution: Execution): Effect.Effect<never> => {
  const abandon = Effect.suspend(() => {
    // If a compensation has a timeout around this wait, the caller is only a branch of that timeout. The
    // saving fiber would then go on, and save a result although compensations were skipped.
    if (execution.savingFiber !== undefined) interruptAsAbandoned(execution.savingFiber)
    return Effect.provideService(abandonCaller, WorkflowInstance, execution.instance)
  })
  return Effect.interruptible(wait).pipe(
    Effect.onInterrupt(() => abandon),
    Effect.andThen(abandon)
  )
}

const reportCannotEnd = (execution: Execution): Effect.Effect<void> =>
  execution.report(`it can't end yet, because ${reasons.get(execution)}`)

// --- the engine -----------------------------------------------------------------------------------------

/** Wraps the workflow engine, to enforce the two rules. */
export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    register: aroundWorkflows(inner, (body) => keepFromEnding(body, inner)),
    activityExecute: (activity, attempt) =>
      stopIfBlocked.pipe(Effect.andThen(inner.activityExecute(activity, attempt)), Effect.tap(stopIfBlocked)),
    execute: (workflow, options) => Effect.andThen(stopIfBlocked, inner.execute(workflow, options)),
    // `DurableDeferred.raceAll` saves its winner with this.
    deferredDone: (deferred, options) => Effect.andThen(stopIfBlocked, inner.deferredDone(deferred, options))
  }))
)

/** The code of a running step is not stopped, so that the step can finish. */
const stopIfBlocked: Effect.Effect<void> = Effect.withFiber((fiber) => {
  const execution = fiber.getRef(CurrentExecution)
  const isInStep = fiber.getRef(CurrentStep) !== undefined
  return execution !== undefined && reasons.has(execution) && !isInStep ? stop(execution) : Effect.void
})

/**
 * Runs a workflow's function. If it is blocked when it exits, its result is dropped, and it is suspended. It
 * can have a result if, for example, a timeout has fired while `stop` was waiting for a step.
 */
const keepFromEnding = <A, E, R>(
  body: Effect.Effect<A, E, R>,
  engine: WorkflowEngine["Service"]
): Effect.Effect<A, E, R | WorkflowInstance | Scope.Scope> =>
  Effect.uninterruptibleMask(
    Effect.fnUntraced(function* (restore) {
      const exit = yield* Effect.exit(restore(body))
      const execution = yield* CurrentExecution
      if (execution === undefined || !reasons.has(execution)) return yield* exit
      // Effect closes the function's `Scope` before it saves the suspension.
      yield* Effect.addFinalizer(() => waitIfCompensating(execution, engine))
      // This is the newest finalizer of the workflow's scope, so it runs before any compensation.
      yield* Scope.addFinalizer(execution.instance.scope, postponeInterrupt(execution))
      return yield* stop(execution)
    })
  )

/**
 * An earlier execution may have failed and begun its compensations, and this replay is blocked before it has
 * reached that failure. If it were suspended, the compensation note would forbid the retry that it needs.
 */
const waitIfCompensating = Effect.fnUntraced(function* (
  execution: Execution,
  engine: WorkflowEngine["Service"]
) {
  const note = yield* engine.deferredResult(CompensationNote)
  if (Option.isNone(note)) return
  yield* reportCannotEnd(execution)
  return yield* abandonAfter(Effect.never, execution)
})

/**
 * How long a blocked execution with an interrupt waits for its replay. The replay may get further even under
 * this release: a step that has used up its attempts gets more of them once there is an interrupt.
 */
const replayDelay = "1 minute"

/**
 * Leaves the workflow's interrupt to a later execution. Effect looks for an interrupt only after the function
 * has suspended, so any check before the suspension could miss one.
 */
const postponeInterrupt = (execution: Execution): Effect.Effect<void> =>
  Effect.suspend(() => {
    const { abandoned, interrupted } = execution.instance
    if (!interrupted || abandoned) return Effect.void
    return Effect.andThen(reportCannotEnd(execution), abandonAfter(Effect.sleep(replayDelay), execution))
  })
