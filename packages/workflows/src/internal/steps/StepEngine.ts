/**
 * Wraps Effect's workflow engine, which gives up activities more readily than `Kinds.ts` allows for steps. It
 * also provides the `StepRunner` to each workflow. Plain activities are left alone.
 *
 * Effect gives up an activity in two situations:
 *
 * - The workflow has an interrupt, and is replayed, for example by another runner. Effect then executes no
 *   activity that lacks a result, even one that had begun. See `finishDespiteInterrupt`.
 * - The activity's _caller_, the fiber of the workflow that waits for it, is interrupted, for example because
 *   another branch of `Effect.all` has failed. Effect then cuts the activity off. See `outlastCaller`.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import type * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import type { LocalRunner } from "../storage/LocalRunner.ts"
import { aroundActivity, aroundWorkflows } from "../workflows/EngineWrappers.ts"
import { type Kind, mayGiveUp } from "./Kinds.ts"
import * as StepRunner from "./StepRunner.ts"

/** The annotation that marks an activity as a step. */
export class StepKind extends Context.Service<StepKind, Kind>()("@effect-raft/workflows/StepKind") {}

/** Inside a step, a latch that opens when its caller is interrupted. */
export const CallerInterrupted = Context.Reference<Latch.Latch>("@effect-raft/workflows/CallerInterrupted", {
  defaultValue: () => Latch.makeUnsafe()
})

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine | ClusterMachine | LocalRunner> =
  Layer.effect(
    WorkflowEngine,
    Effect.gen(function* () {
      const inner = yield* WorkflowEngine
      const runner = yield* StepRunner.make
      return WorkflowEngine.of({
        ...inner,
        register: aroundWorkflows(inner, (body) =>
          Effect.provideService(body, StepRunner.CurrentRunner, runner)
        ),
        activityExecute: (activity, attempt) => {
          const kind = Context.getOrUndefined(activity.annotations, StepKind)
          if (kind === undefined || kind === "Abortable") return inner.activityExecute(activity, attempt)
          const execute = outlastCaller(activity, (step) => inner.activityExecute(step, attempt))
          if (mayGiveUp(kind)) return execute
          return finishDespiteInterrupt(execute, runner, runner.hasActivity(activity.name, attempt))
        }
      })
    })
  )

/**
 * Executes a step once more if the engine has suspended it because of an interrupt, although it had begun.
 * The step then returns its result, so the workflow registers its compensation before the interrupt takes
 * effect.
 */
const finishDespiteInterrupt = Effect.fnUntraced(function* <A, E, R>(
  execute: Effect.Effect<Workflow.Result<A, E>, never, R>,
  runner: StepRunner.StepRunner,
  hasBegun: Effect.Effect<boolean, never, WorkflowInstance>
) {
  const result = yield* execute
  const mustFinish = result._tag === "Suspended" && (yield* runner.hasInterrupt) && (yield* hasBegun)
  if (!mustFinish) return result
  // With this flag, the engine takes the step for a compensation, which it executes despite the interrupt.
  // The flag is set on a copy, so that it does not apply to the workflow's other steps.
  const instance = yield* WorkflowInstance
  return yield* Effect.provideService(execute, WorkflowInstance, { ...instance, interrupted: true })
})

/**
 * Executes a step in a fiber of its own. If the caller is interrupted, it tells the step, and waits until the
 * step's code has stopped. Otherwise a refund could overtake a charge that is still on its way.
 *
 * The caller does not wait for the step's reply, which never comes if the runner is stopping.
 */
const outlastCaller = Effect.fnUntraced(function* <Step extends Activity.Any, A, R>(
  step: Step,
  execute: (step: Step) => Effect.Effect<A, never, R>
) {
  const callerInterrupted = Latch.makeUnsafe()
  /** Closed while the step's code runs. */
  const stopped = Latch.makeUnsafe(true)
  const observedStep = aroundActivity(step, (code) =>
    WorkflowInstance.use((instance) => {
      // The caller has already found the latch open, and would not wait for this code.
      if (callerInterrupted.isOpen()) return Workflow.suspend(instance)
      const informedCode = Effect.provideService(code, CallerInterrupted, callerInterrupted)
      return Effect.ensuring(Effect.andThen(stopped.close, informedCode), stopped.open)
    })
  )

  const fiber = yield* Effect.forkChild(execute(observedStep), { startImmediately: true })
  const stopStep = Effect.all([callerInterrupted.open, stopped.await, Fiber.interrupt(fiber)])
  return yield* Fiber.join(fiber).pipe(
    Effect.onInterrupt(() => stopStep),
    Effect.catchCauseIf(Cause.hasInterruptsOnly, interruptCaller)
  )
})

/**
 * The storage interrupts the fiber that calls it if the runner is stopping, or the workflow was deleted. The
 * caller must then be interrupted too, because the workflow's code could catch a mere failure, and go on.
 */
const interruptCaller = (cause: Cause.Cause<never>): Effect.Effect<never> =>
  Effect.withFiber((caller) => {
    caller.interruptUnsafe(caller.id, Cause.annotations(cause))
    return Effect.interruptible(Effect.never)
  })
