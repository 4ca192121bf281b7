/** Helpers for the layers that wrap Effect's workflow engine. `Engine.ts` lists those layers. */
import * as Effect from "effect/Effect"
import type { Scope } from "effect/Scope"
import type * as Activity from "effect/workflow/Activity"
import type { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"

type Engine = WorkflowEngine["Service"]

/** Adds something to the code of a workflow or an activity. The engine provides the two services. */
type Wrap = <A, E, R>(body: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R | WorkflowInstance | Scope>

/** Makes a `register` that registers each workflow with `inner`, with `wrap` around its function. */
export const aroundWorkflows =
  (inner: Engine, wrap: Wrap): Engine["register"] =>
  (workflow, execute) =>
    inner.register(workflow, (payload, executionId) =>
      wrap(Effect.suspend(() => execute(payload, executionId)))
    )

/**
 * Returns an object that inherits everything from the activity, and overrides only what the engine executes.
 */
export const aroundActivity = <A extends Activity.Any>(activity: A, wrap: Wrap): A =>
  Object.create(activity, { executeEncoded: { value: wrap(activity.executeEncoded) } }) as A
