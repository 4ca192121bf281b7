/**
 * Wraps Effect's workflow engine, so that an abandoned workflow stays abandoned, and is left to the next
 * runner. A workflow is abandoned when its runner stops or its shard moves (see `Abandonment.ts`).
 *
 * Effect ends such a workflow after all in two cases: if someone has called `Workflow.interrupt`, and if it
 * has also failed, for example because its cleanup has died. But Effect never wakes the parents of a workflow
 * that was abandoned, so they would wait forever.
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
 * Runs when the workflow's function has exited with `cause`. Afterwards, Effect clears `instance.abandoned`
 * if it decides to end the workflow, and closes the workflow's scope. So this adds a finalizer that abandons
 * the workflow again. It is the newest, and thus runs before any compensation, and before a result is
 * stored.
 */
const keepAbandoned = (cause: Cause.Cause<unknown>) =>
  WorkflowInstance.use((instance) => {
    // Our own code sets the flag. Effect's code annotates the interruption, and sets the flag only later.
    const isAbandoned =
      instance.abandoned ||
      cause.reasons.some((reason) => Cause.isInterruptReason(reason) && reason.annotations.has(Abandon.key))
    if (!isAbandoned) return Effect.void
    const abandonAgain = Effect.suspend(() => (instance.abandoned ? Effect.void : abandonCaller))
    // `abandonCaller` sets the flag again, so Effect skips the compensations. It also interrupts the fiber
    // that would store the result. `abandoned-cleanup.slow.test.ts` fails if Effect changes either.
    return Scope.addFinalizer(instance.scope, abandonAgain)
  })
