/**
 * Tells code which workflow and which step it belongs to, and how far that workflow has got.
 *
 * An _execution_ is one pass through a workflow's function, from its first line until it suspends or ends.
 * Each replay is another execution. Effect's `WorkflowInstance` can't stand for it, because each step (an
 * activity) and each `DurableDeferred.raceAll` gets an instance of its own.
 *
 * When the function has exited, Effect does the following:
 *
 * 1. If the function has suspended, it looks for an interrupt. If there is one, it clears
 *    `instance.suspended`, and the workflow ends as interrupted.
 * 2. It closes the function's `Scope`.
 * 3. If the workflow ends, it closes `instance.scope`, which runs the compensations, newest first. It then
 *    closes the scopes of the earlier executions, which stayed open when those suspended.
 * 4. It saves the result.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { aroundActivity, aroundWorkflows } from "./EngineWrappers.ts"
import * as Problems from "./Problems.ts"

/** A workflow's function, or one of its steps. Interrupting the fiber stops all of its code. */
export interface Part {
  readonly instance: WorkflowInstance["Service"]
  readonly fiber: Fiber.Fiber<unknown, unknown>
}

export interface Execution extends Part {
  /** Logs a problem of this workflow, and fails a test. */
  readonly report: (problem: string) => Effect.Effect<void>
  /** Why the execution is blocked (see `Blocking.ts`); `undefined` unless it is. */
  blockedBecause: string | undefined
  /** Set when the function has returned, failed or suspended. */
  hasExited: boolean
  /** Effect's fiber that runs the finalizers and saves the result. It is set before the first finalizer. */
  savingFiber: Fiber.Fiber<unknown, unknown> | undefined
  /** How many steps the workflow's code is waiting for. */
  runningSteps: number
  /** Open while `runningSteps` is 0. */
  readonly noRunningSteps: Latch.Latch
}

/** The execution that the current fiber belongs to; `undefined` outside a workflow. */
export const CurrentExecution = Context.Reference<Execution | undefined>("@effect-raft/workflows/Execution", {
  defaultValue: () => undefined
})

/** The step that the current fiber belongs to; `undefined` outside a step. */
export const CurrentStep = Context.Reference<Part | undefined>("@effect-raft/workflows/Step", {
  defaultValue: () => undefined
})

/**
 * - `Running`: the function is running.
 * - `Suspended`: the function has suspended, and a later execution will continue the workflow.
 * - `Ending`: the workflow's outcome is decided. Its compensations and other finalizers run, or have run.
 */
export type Phase = "Running" | "Suspended" | "Ending"

export const phaseOf = ({ hasExited, instance }: Execution): Phase => {
  if (!hasExited) return "Running"
  if (!instance.suspended) return "Ending"
  // The scope of an execution that has suspended is closed when a later execution ends the workflow.
  return hasBegunFinalizers(instance) ? "Ending" : "Suspended"
}

export const isEnding = (execution: Execution): boolean => phaseOf(execution) === "Ending"

/** A scope counts as closed from just before its first finalizer. */
export const hasBegunFinalizers = (instance: WorkflowInstance["Service"]): boolean =>
  instance.scope.state._tag === "Closed"

/**
 * Wraps the workflow engine, to provide `CurrentExecution` and `CurrentStep`, and to keep them up to date.
 */
export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  Effect.gen(function* () {
    const inner = yield* WorkflowEngine
    const report = yield* Problems.makeReport
    return WorkflowEngine.of({
      ...inner,
      register: aroundWorkflows(inner, (body) => runFunction(body, report)),
      activityExecute: (activity, attempt) =>
        countAsRunning(inner.activityExecute(aroundActivity(activity, runStep), attempt))
    })
  })
)

const runFunction = Effect.fnUntraced(function* <A, E, R>(
  body: Effect.Effect<A, E, R>,
  report: Problems.Report
) {
  const { fiber, instance } = yield* currentPart
  const execution: Execution = {
    fiber,
    instance,
    report: (problem) => report(instance.workflow._tag, instance.executionId, problem),
    blockedBecause: undefined,
    hasExited: false,
    savingFiber: undefined,
    runningSteps: 0,
    noRunningSteps: Latch.makeUnsafe(true)
  }
  return yield* body.pipe(
    Effect.ensuring(noteExit(execution)),
    Effect.provideService(CurrentExecution, execution),
    // A child that a step has started may inherit that step's context.
    Effect.provideService(CurrentStep, undefined)
  )
})

const noteExit = Effect.fnUntraced(function* (execution: Execution) {
  execution.hasExited = true
  // This is the newest finalizer of the function's `Scope`, so it runs first.
  yield* Effect.addFinalizer(() =>
    Effect.map(Effect.fiber, (fiber) => {
      execution.savingFiber = fiber
    })
  )
})

const runStep = <A, E, R>(body: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | WorkflowInstance> =>
  Effect.flatMap(currentPart, (step) => Effect.provideService(body, CurrentStep, step))

const currentPart: Effect.Effect<Part, never, WorkflowInstance> = WorkflowInstance.use((instance) =>
  Effect.map(Effect.fiber, (fiber) => ({ instance, fiber }))
)

const countAsRunning = <A, E, R>(step: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  CurrentExecution.use((execution) => {
    if (execution === undefined) return step
    return Effect.acquireUseRelease(
      addRunningSteps(execution, 1),
      () => step,
      () => addRunningSteps(execution, -1)
    )
  })

const addRunningSteps = (execution: Execution, change: number): Effect.Effect<boolean> =>
  Effect.suspend(() => {
    execution.runningSteps += change
    return execution.runningSteps === 0 ? execution.noRunningSteps.open : execution.noRunningSteps.close
  })
