/**
 * Stops a workflow that can't continue now, but may later, without undoing anything. For example, this
 * release can't decode a saved result, or a call lacks `Caller.asServer`. Such an execution (one pass through
 * the workflow's function, see `Execution.ts`) is _blocked_. Two rules hold for it:
 *
 * - **It starts nothing new,** because its code may be in a branch that a healthy replay would not take, such
 *   as the fallback of a timeout. Only the steps that are already running may finish. {@link haltIfBlocked}
 *   enforces that: `layer` calls it for the workflow's own steps, timers and races, and `runner/Gate.ts` for
 *   other work, such as a child, a job or a call of an entity.
 * - **It never ends its workflow.** `BlockedExits.ts` enforces that.
 *
 * Usually the workflow is suspended. An operator sees it as failed, with the reason. No signal or timer wakes
 * it, and a plain retry continues it. A workflow that is already ending can't be suspended, so there the
 * execution waits, and is then abandoned. `Halting.ts` explains both.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { CurrentExecution, CurrentStep, type Execution, isEnding, phaseOf } from "./Execution.ts"
import * as Halting from "./Halting.ts"
import { blockedErrorName } from "./Outcome.ts"

/** The error that an operator sees for a blocked workflow. A retry recognizes it by its name. */
export class WorkflowBlocked extends Error {
  override readonly name = blockedErrorName
}

/** Blocks the execution, from anywhere in its code. The operator will read the first `reason`. */
export const block = Effect.fnUntraced(function* (execution: Execution, reason: string) {
  if (!isBlocked(execution)) yield* markAsBlocked(execution, reason)
  const step = yield* CurrentStep
  // Inside a step, only that step is suspended here. `layer` then halts the code that waits for it.
  if (step !== undefined && !isEnding(execution)) return yield* Halting.suspend(step)
  return yield* halt(execution)
})

export const isBlocked = (execution: Execution): boolean => execution.blockedBecause !== undefined

const markAsBlocked = Effect.fnUntraced(function* (execution: Execution, reason: string) {
  execution.blockedBecause = reason
  if (isEnding(execution)) return yield* reportCannotEnd(execution)
  markSuspensionAsFailed(execution, new WorkflowBlocked(reason))
  yield* execution.report(`it waits for a retry, because ${reason}`)
})

/** Effect saves these two fields with the coming suspension. No signal or timer wakes a failed suspension. */
const markSuspensionAsFailed = ({ instance }: Execution, error: Error): void => {
  instance.failed = true
  instance.cause = Cause.die(error)
}

export const reportCannotEnd = (execution: Execution): Effect.Effect<void> =>
  execution.report(`it can't end yet, because ${execution.blockedBecause}`)

/** Keeps the calling code of a blocked execution from continuing. */
const halt = (execution: Execution): Effect.Effect<never> => {
  switch (phaseOf(execution)) {
    case "Running":
      return Halting.suspendAfterSteps(execution)
    case "Suspended":
      // The caller has outlasted the function, as a detached fiber does. Nothing else is left to stop.
      return Effect.interrupt
    case "Ending":
      return Halting.abandonWhenRunnerStops(execution)
  }
}

/** Wraps the workflow engine, so that a blocked execution starts no step or timer, and decides no race. */
export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    // The second check is for an execution that was blocked while the step ran, perhaps by the step itself.
    activityExecute: (activity, attempt) =>
      haltIfBlocked.pipe(Effect.andThen(inner.activityExecute(activity, attempt)), Effect.tap(haltIfBlocked)),
    scheduleClock: (workflow, options) =>
      Effect.andThen(haltIfBlocked, inner.scheduleClock(workflow, options)),
    // `DurableDeferred.raceAll` saves its winner with this.
    deferredDone: (deferred, options) => Effect.andThen(haltIfBlocked, inner.deferredDone(deferred, options))
  }))
)

/** Does not return if the calling code belongs to a blocked execution. */
export const haltIfBlocked: Effect.Effect<void> = Effect.withFiber((fiber) => {
  const execution = fiber.getRef(CurrentExecution)
  if (execution === undefined || !isBlocked(execution)) return Effect.void
  // The code of a running step is not halted, so that the step can finish.
  const isInStep = fiber.getRef(CurrentStep) !== undefined
  return isInStep ? Effect.void : halt(execution)
})
