/**
 * Effect's workflow engine, with the layers that wrap it. Each has one job, which its own file explains.
 *
 * A call, such as a step or the start of a child, passes through the list below from top to bottom. A
 * workflow's function is wrapped the other way round: each layer hands its wrapped function to the one below.
 * So a layer sees what those below it provide to the function, and they see the result that it returns.
 */
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as Layer from "effect/Layer"
import * as AbandonedInterrupts from "../runner/AbandonedInterrupts.ts"
import * as GatedEngine from "../runner/GatedEngine.ts"
import * as StepEngine from "../steps/StepEngine.ts"
import * as Compensations from "./Compensations.ts"
import * as Defects from "./Defects.ts"
import * as Execution from "./Execution.ts"
import * as Mistakes from "./Mistakes.ts"
import * as UnreadableResults from "./UnreadableResults.ts"

// `Defects` must be first, because it gives itself to the workflows as their engine.
export const layer = Defects.layer.pipe(
  Layer.provide(Mistakes.layer),
  Layer.provide(UnreadableResults.layer),
  // This drops the result of a workflow that is suspended as failed. It must be above `Compensations`, which
  // would take that result for a failure, and so make a plain retry impossible.
  Layer.provide(Execution.layer),
  // The rest may be in any order. `StepEngine` can execute a step twice, which `Mistakes` must not see.
  Layer.provide(Compensations.layer),
  Layer.provide(AbandonedInterrupts.layer),
  Layer.provide(GatedEngine.layer),
  Layer.provide(StepEngine.layer),
  Layer.provide(ClusterWorkflowEngine.layer)
)
