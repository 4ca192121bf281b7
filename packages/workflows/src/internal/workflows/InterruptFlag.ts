/**
 * Lets a step run although its workflow has an interrupt.
 *
 * An interrupt takes effect in two stages. It is first _pending_: it is saved, and Effect answers `Suspended`
 * to each step that has no result yet. When the workflow's function suspends, Effect _applies_ it: it sets
 * `instance.interrupted`, and ends the workflow. From then on it executes steps again, for the
 * compensations.
 */
import * as Effect from "effect/Effect"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"

type Instance = WorkflowInstance["Service"]

/**
 * Makes one call of the engine believe that the interrupt is applied, so that it executes the step. The real
 * flag must not change: Effect also reads it when the workflow ends, to interrupt the workflow's children.
 *
 * If Effect stops reading the flag, the test of "an interrupt and a change of runner" fails.
 */
export const despiteInterrupt = <A, E, R>(step: Effect.Effect<A, E, R>) =>
  WorkflowInstance.use((instance) =>
    Effect.provideService(step, WorkflowInstance, viewAsInterrupted(instance))
  )

/**
 * A view, unlike a copy, passes writes on. If the runner stops during the call, `Abandonment.ts` marks the
 * instance that the call sees, and that mark must keep the workflow's other compensations from running.
 */
const viewAsInterrupted = (instance: Instance): Instance =>
  new Proxy(instance, {
    get: (target, key): unknown => (key === "interrupted" ? true : Reflect.get(target, key))
  })
