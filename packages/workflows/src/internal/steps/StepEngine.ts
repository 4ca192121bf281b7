/**
 * Wraps Effect's workflow engine, which gives up activities more readily than `Kinds.ts` allows for steps:
 *
 * - It cuts an activity off when the fiber that waits for it is interrupted. `StepCaller.ts` prevents that.
 * - When it replays a workflow that has an interrupt, it executes no activity that lacks a result, even one
 *   that had begun. `finishDespiteInterrupt` makes up for that.
 *
 * Plain activities are left alone. The wrapper also provides the `StepRunner` to each workflow.
 */
import type { Sharding } from "effect/cluster/Sharding"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Workflow from "effect/workflow/Workflow"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import type { ClusterMachine } from "../../ClusterMachine.ts"
import type { LocalRunner } from "../storage/LocalRunner.ts"
import { aroundActivity, aroundWorkflows } from "../workflows/EngineWrappers.ts"
import { despiteInterrupt } from "../workflows/InterruptFlag.ts"
import { type Kind, mayGiveUp } from "./Kinds.ts"
import * as StepCaller from "./StepCaller.ts"
import * as StepRunner from "./StepRunner.ts"
import * as UnsavedResults from "./UnsavedResults.ts"

/** The annotation that marks an activity as a step. */
export class StepKind extends Context.Service<StepKind, Kind>()("@effect-raft/workflows/StepKind") {}

export const layer: Layer.Layer<
  WorkflowEngine,
  never,
  WorkflowEngine | ClusterMachine | LocalRunner | Sharding
> = Layer.effect(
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

        const sendRequest = (step: typeof activity) => inner.activityExecute(step, attempt)
        if (mayGiveUp(kind)) return StepCaller.call(activity, sendRequest)
        const execute = StepCaller.call(aroundActivity(activity, UnsavedResults.markDefect), sendRequest)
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
  const isUnfinished = yield* runner.isUnfinished(activity)
  return isUnfinished ? yield* despiteInterrupt(execute) : result
})
