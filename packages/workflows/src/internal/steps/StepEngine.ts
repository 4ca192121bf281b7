/**
 * Wraps Effect's workflow engine, which gives up activities more readily than `Kinds.ts` allows for steps:
 *
 * - It cuts an activity off when the fiber that waits for it is interrupted. `StepCaller.ts` prevents that.
 * - When it replays a workflow that has an interrupt, it executes no activity that lacks a result, even one
 *   that had begun. `finishDespiteInterrupt` makes up for that.
 *
 * Plain activities are left alone. The wrapper also provides the `StepRunner` to each workflow.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Workflow from "effect/workflow/Workflow"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import type { LocalRunner } from "../storage/LocalRunner.ts"
import { aroundWorkflows } from "../workflows/EngineWrappers.ts"
import { type Kind, mayGiveUp } from "./Kinds.ts"
import * as StepCaller from "./StepCaller.ts"
import * as StepRunner from "./StepRunner.ts"

/** The annotation that marks an activity as a step. */
export class StepKind extends Context.Service<StepKind, Kind>()("@effect-raft/workflows/StepKind") {}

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
          const isPlainActivity = kind === undefined
          if (isPlainActivity) return inner.activityExecute(activity, attempt)

          const execute = StepCaller.call(activity, (step) => inner.activityExecute(step, attempt))
          if (mayGiveUp(kind)) return execute
          return finishDespiteInterrupt(execute, runner, { name: activity.name, attempt })
        }
      })
    })
  )

/**
 * Executes a step that must finish. Suppose that a runner crashes during a charge, and the workflow has an
 * interrupt. The next runner's engine answers `Suspended` without running the charge, which may have gone
 * through. So we execute it once more, and the workflow can register its refund before the interrupt ends
 * it.
 */
const finishDespiteInterrupt = Effect.fnUntraced(function* <A, E, R>(
  execute: Effect.Effect<Workflow.Result<A, E>, never, R>,
  runner: StepRunner.StepRunner,
  activity: StepRunner.ActivityId
) {
  const result = yield* execute
  const isStoppedByInterrupt = result._tag === "Suspended" && (yield* runner.hasInterrupt)
  if (!isStoppedByInterrupt) return result
  const hasBegun = yield* runner.hasActivity(activity)
  return hasBegun ? yield* asCompensation(execute) : result
})

/**
 * Makes the engine take a step for a compensation, which it executes despite an interrupt. Its
 * `activityExecute` refuses new work only if `!instance.interrupted`, a flag that Effect sets just before the
 * compensations. We set it on a copy, so that the workflow's other steps are still refused.
 *
 * If Effect changes that rule, the test of "an interrupt and a change of runner" fails.
 */
const asCompensation = <A, R>(execute: Effect.Effect<A, never, R>) =>
  WorkflowInstance.use((instance) =>
    Effect.provideService(execute, WorkflowInstance, { ...instance, interrupted: true })
  )
