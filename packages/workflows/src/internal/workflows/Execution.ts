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
 * So from then on it starts no step or child, no race gets a winner, and the function's own result is
 * dropped. Only the steps that are already running may finish.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { aroundActivity, aroundWorkflows } from "./EngineWrappers.ts"
import { blockedErrorName } from "./Outcome.ts"
import * as Problems from "./Problems.ts"

/** A workflow's function, or one of its steps. Interrupting the fiber stops all of its code. */
interface Part {
  readonly instance: WorkflowInstance["Service"]
  readonly fiber: Fiber.Fiber<unknown, unknown>
}

export interface Execution extends Part {
  /** Logs a problem of this workflow, and fails a test. */
  readonly report: (problem: string) => Effect.Effect<void>
  /** Set by `suspendAsFailed`. */
  hasFailed: boolean
  /** Set when the function has ended in any way, also by suspending. Effect runs finalizers after that. */
  hasExited: boolean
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
 * It can then no longer be suspended. The finalizers of an execution that was suspended run when a later one
 * has ended, and Effect closes its scope.
 */
export const isEnding = ({ hasExited, instance }: Execution): boolean =>
  hasExited && (!instance.suspended || instance.scope.state._tag === "Closed")

/** The error of a workflow that is suspended as failed. A retry recognizes it by its name. */
export class WorkflowBlocked extends Error {
  override readonly name = blockedErrorName
}

/**
 * Suspends the execution as failed, from anywhere in its code. `reason` is what the operator will read. The
 * execution must not be ending.
 */
export const suspendAsFailed = Effect.fnUntraced(function* (execution: Execution, reason: string) {
  if (!execution.hasFailed) {
    const { instance } = execution
    execution.hasFailed = true
    instance.failed = true
    instance.cause = Cause.die(new WorkflowBlocked(reason))
    yield* execution.report(`it waits for a retry, because ${reason}`)
  }
  // Inside a step, only that step is suspended here. Its caller then runs `suspendIfFailed`.
  const step = yield* CurrentStep
  return yield* step === undefined ? suspendFunction(execution) : suspendPart(step)
})

/**
 * Suspends the workflow's function. It first waits for the running steps, such as a charge in another branch
 * of `Effect.all`, because a step that is cut off has an unknown outcome.
 */
const suspendFunction = (execution: Execution): Effect.Effect<never> =>
  execution.hasExited
    ? Effect.interrupt
    : Effect.andThen(execution.noRunningSteps.await, suspendPart(execution))

/** `Workflow.suspend` alone would interrupt only the current fiber, which may be one branch of a race. */
const suspendPart = ({ fiber, instance }: Part): Effect.Effect<never> =>
  Effect.suspend(() => {
    instance.suspended = true
    fiber.interruptUnsafe(fiber.id)
    return Workflow.suspend(instance)
  })

/** Keeps the function of a failed execution from continuing. The code of a running step may continue. */
const suspendIfFailed: Effect.Effect<void> = Effect.withFiber((fiber) => {
  const execution = fiber.getRef(CurrentExecution)
  if (execution === undefined || !execution.hasFailed || isEnding(execution)) return Effect.void
  return fiber.getRef(CurrentStep) === undefined ? suspendFunction(execution) : Effect.void
})

// --- the engine -----------------------------------------------------------------------------------------

/**
 * Wraps the workflow engine, to provide `CurrentExecution` and `CurrentStep`, and to stop failed executions.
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
        suspendIfFailed.pipe(
          Effect.andThen(countAsRunning(inner.activityExecute(aroundActivity(activity, runStep), attempt))),
          Effect.tap(suspendIfFailed)
        ),
      execute: (workflow, options) => Effect.andThen(suspendIfFailed, inner.execute(workflow, options)),
      // `DurableDeferred.raceAll` saves its winner with this.
      deferredDone: (deferred, options) =>
        Effect.andThen(suspendIfFailed, inner.deferredDone(deferred, options))
    })
  })
)

const currentPart: Effect.Effect<Part, never, WorkflowInstance> = WorkflowInstance.use((instance) =>
  Effect.withFiber((fiber) => Effect.succeed({ instance, fiber }))
)

const runFunction = <A, E, R>(body: Effect.Effect<A, E, R>, report: Problems.Report) =>
  Effect.flatMap(currentPart, (part) => {
    const { executionId, workflow } = part.instance
    const execution: Execution = {
      ...part,
      report: (problem) => report(workflow._tag, executionId, problem),
      hasFailed: false,
      hasExited: false,
      runningSteps: 0,
      noRunningSteps: Latch.makeUnsafe(true)
    }
    const markExited = Effect.sync(() => {
      execution.hasExited = true
    })
    return dropResultIfFailed(body).pipe(
      Effect.ensuring(markExited),
      Effect.provideService(CurrentExecution, execution),
      // A child that a step has started may inherit that step's context.
      Effect.provideService(CurrentStep, undefined)
    )
  })

/**
 * The function of a failed execution can still end by itself, for example if a timeout fires while
 * `suspendFunction` waits. Effect would save that result, and an error would also run the compensations.
 */
const dropResultIfFailed = <A, E, R>(body: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.exit(restore(body)), (exit) => Effect.andThen(suspendIfFailed, exit))
  )

const runStep = <A, E, R>(body: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | WorkflowInstance> =>
  Effect.flatMap(currentPart, (step) => Effect.provideService(body, CurrentStep, step))

const countAsRunning = <A, E, R>(step: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  CurrentExecution.use((execution) =>
    execution === undefined
      ? step
      : Effect.acquireUseRelease(
          addRunningSteps(execution, 1),
          () => step,
          () => addRunningSteps(execution, -1)
        )
  )

const addRunningSteps = (execution: Execution, change: number): Effect.Effect<boolean> =>
  Effect.suspend(() => {
    execution.runningSteps += change
    return execution.runningSteps === 0 ? execution.noRunningSteps.open : execution.noRunningSteps.close
  })
