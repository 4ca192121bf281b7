/**
 * Tells code which workflow it belongs to, and lets it stop that workflow without undoing anything.
 *
 * An _execution_ is one pass through a workflow's function, from its first line until it suspends or ends.
 * Each replay is another execution. Effect's `WorkflowInstance` can't stand for it, because each step (an
 * activity) and each `DurableDeferred.raceAll` gets an instance of its own.
 *
 * An execution is _suspended as failed_ if it can't continue, although a later one may: for example, this
 * release can't decode a saved result. No compensation runs, no signal or timer wakes the workflow, and an
 * operator sees it as failed, with the reason. A plain retry continues it.
 *
 * The workflow's code must not be able to catch that, or it would take another branch and save the results.
 * So from then on no step, child or winner of a race is saved any more, and the function's own result is
 * dropped. Only the steps that are already running may finish.
 */
import { BoundedLog, OnDefect } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { aroundActivity, aroundWorkflows } from "./EngineWrappers.ts"

/** A workflow's function, or one of its steps. Interrupting the fiber stops all of its code. */
interface Part {
  readonly instance: WorkflowInstance["Service"]
  readonly fiber: Fiber.Fiber<unknown, unknown>
}

export interface Execution extends Part {
  /** Logs a problem of this workflow, and passes it to `OnDefect`, which fails a test. */
  readonly report: (problem: string) => Effect.Effect<void>
  /** Set by `suspendAsFailed`, and never reset. */
  hasFailed: boolean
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
 * Whether the workflow's outcome is decided, so that only its compensations and other finalizers still run.
 * It can then no longer be suspended. Effect marks an interrupted workflow shortly before it closes the
 * scope.
 */
export const isEnding = ({ instance }: Execution): boolean =>
  instance.interrupted || instance.scope.state._tag === "Closed"

/**
 * Suspends the execution as failed, from anywhere in its code. `reason` is what the operator will read. The
 * execution must not be ending.
 */
export const suspendAsFailed = Effect.fnUntraced(function* (execution: Execution, reason: string) {
  if (!execution.hasFailed) {
    execution.hasFailed = true
    execution.instance.failed = true
    execution.instance.cause = Cause.die(new Error(reason))
    yield* execution.report(`it waits for a retry, because ${reason}`)
  }
  return yield* stop(execution)
})

/**
 * Stops the step that the current fiber belongs to, whose caller then comes here too. Outside a step, it
 * stops the workflow's function. That waits for the running steps, because one that was cut off, such as a
 * charge in another branch of `Effect.all`, would have an unknown outcome.
 */
const stop = Effect.fnUntraced(function* (execution: Execution) {
  const step = yield* CurrentStep
  if (step === undefined) yield* execution.noRunningSteps.await
  const { fiber, instance } = step ?? execution
  instance.suspended = true
  fiber.interruptUnsafe(fiber.id)
  return yield* Effect.interruptible(Effect.never)
})

const stopIfFailed: Effect.Effect<void> = CurrentExecution.use((execution) =>
  execution?.hasFailed === true && !isEnding(execution) ? stop(execution) : Effect.void
)

/**
 * Wraps the workflow engine, to provide `CurrentExecution` and `CurrentStep`, and to stop a failed execution.
 */
export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  Effect.gen(function* () {
    const inner = yield* WorkflowEngine
    const onDefect = yield* OnDefect
    const logError = BoundedLog.make("Error")

    const makeExecution = (part: Part): Execution => {
      const { executionId, workflow } = part.instance
      const what = `The workflow ${workflow._tag}`
      const report = (problem: string) =>
        Effect.suspend(() => {
          onDefect(what, new Error(problem))
          return logError(what, `${what} (${executionId}): ${problem}`)
        })
      return { ...part, report, hasFailed: false, runningSteps: 0, noRunningSteps: Latch.makeUnsafe(true) }
    }

    return WorkflowEngine.of({
      ...inner,
      register: aroundWorkflows(inner, (body) =>
        Effect.flatMap(currentPart, (part) => runExecution(makeExecution(part), body))
      ),
      activityExecute: (activity, attempt) =>
        stopIfFailed.pipe(
          Effect.andThen(countAsRunning(inner.activityExecute(aroundActivity(activity, runStep), attempt))),
          Effect.tap(stopIfFailed)
        ),
      execute: (workflow, options) => Effect.andThen(stopIfFailed, inner.execute(workflow, options)),
      deferredDone: (deferred, options) => Effect.andThen(stopIfFailed, inner.deferredDone(deferred, options))
    })
  })
)

const currentPart: Effect.Effect<Part, never, WorkflowInstance> = WorkflowInstance.use((instance) =>
  Effect.withFiber((fiber) => Effect.succeed({ instance, fiber }))
)

const runExecution = <A, E, R>(execution: Execution, body: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.exit(restore(body)), (exit) => Effect.andThen(stopIfFailed, exit))
  ).pipe(
    Effect.provideService(CurrentExecution, execution),
    // A child that a step has started may inherit that step's context.
    Effect.provideService(CurrentStep, undefined)
  )

const runStep = <A, E, R>(body: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | WorkflowInstance> =>
  Effect.flatMap(currentPart, (step) => Effect.provideService(body, CurrentStep, step))

const countAsRunning = <A, E, R>(step: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  CurrentExecution.use((execution) => {
    if (execution === undefined) return step
    const add = (change: number) =>
      Effect.suspend(() => {
        execution.runningSteps += change
        return execution.runningSteps === 0 ? execution.noRunningSteps.open : execution.noRunningSteps.close
      })
    return Effect.acquireUseRelease(
      add(1),
      () => step,
      () => add(-1)
    )
  })
