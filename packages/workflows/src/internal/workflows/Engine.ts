/**
 * Effect's workflow engine, with the layers that wrap it. Each has one job, which its own file explains.
 *
 * Their order in the list below has two effects:
 *
 * - A call of the engine, such as a step or the start of a child, passes through them from top to bottom.
 * - Around a workflow's function, the top layer's code is innermost, and the bottom layer's is outermost. So
 *   the function's result also passes through them from top to bottom.
 */
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import * as AbandonedWorkflows from "../runner/AbandonedWorkflows.ts"
import * as GatedEngine from "../runner/GatedEngine.ts"
import * as StepEngine from "../steps/StepEngine.ts"
import * as StepCache from "../storage/StepCache.ts"
import * as BlockedExits from "./BlockedExits.ts"
import * as Blocking from "./Blocking.ts"
import * as Compensations from "./Compensations.ts"
import * as Defects from "./Defects.ts"
import { aroundWorkflows } from "./EngineWrappers.ts"
import * as Execution from "./Execution.ts"
import * as FinalizerCalls from "./FinalizerCalls.ts"
import * as Mistakes from "./Mistakes.ts"
import * as UnreadableResults from "./UnreadableResults.ts"

/** Gives each workflow the fully wrapped engine, so that its own calls pass through all layers. */
const layerTop: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner) => {
    const engine: WorkflowEngine["Service"] = {
      ...inner,
      register: aroundWorkflows(inner, (body) => Effect.provideService(body, WorkflowEngine, engine))
    }
    return engine
  })
)

export const layer = layerTop.pipe(
  Layer.provide(Defects.layer),
  Layer.provide(Mistakes.layer),
  Layer.provide(UnreadableResults.layer),
  Layer.provide(Blocking.layer),
  Layer.provide(BlockedExits.layer),
  // Below `UnreadableResults` and `BlockedExits`. A step whose result can't be decoded must no longer count
  // as running when it blocks the workflow, or it would wait for itself. And `BlockedExits` needs an
  // execution that is still in its phase `Running`.
  Layer.provide(Execution.layer),
  // Below `BlockedExits`, so that it never sees the error of a blocked function. It would record that the
  // compensations have begun, and the operator's retry would then be refused.
  Layer.provide(Compensations.layer),
  Layer.provide(FinalizerCalls.layer),
  Layer.provide(AbandonedWorkflows.layer),
  Layer.provide(GatedEngine.layer),
  // Below `Mistakes`, because it can execute a step twice, which would look like a name that is used twice.
  Layer.provide(StepEngine.layer),
  Layer.provide(StepCache.layer),
  Layer.provide(ClusterWorkflowEngine.layer)
)
