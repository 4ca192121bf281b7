/**
 * Wraps Effect's workflow engine, so that a runner which abandons a workflow leaves a pending interrupt to
 * the next runner. A workflow is abandoned when its runner stops or its shard moves (see `Abandonment.ts`).
 *
 * Effect would apply that interrupt on the spot, and store the workflow as interrupted. But it never wakes
 * the parents of an abandoned workflow, so they would wait forever.
 */
import * as Cause from "effect/Cause"
import { Abandon } from "effect/cluster/ClusterSchema"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { abandonCaller } from "../storage/Abandonment.ts"
import { aroundWorkflows } from "../workflows/EngineWrappers.ts"

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): WorkflowEngine["Service"] => ({
    ...inner,
    register: aroundWorkflows(inner, (body) => Effect.onError(body, keepAbandoned))
  }))
)

/**
 * Effect looks for the interrupt after this, and then closes the workflow's scope. The newest finalizer runs
 * first, so this one abandons the workflow again before any compensation has run or any result is stored.
 */
const keepAbandoned = (cause: Cause.Cause<unknown>) =>
  WorkflowInstance.use((instance) => {
    const isAbandoned =
      instance.abandoned ||
      cause.reasons.some((reason) => Cause.isInterruptReason(reason) && reason.annotations.has(Abandon.key))
    if (!isAbandoned) return Effect.void
    return Scope.addFinalizer(
      instance.scope,
      Effect.suspend(() => (instance.interrupted ? abandonCaller : Effect.void))
    )
  })
