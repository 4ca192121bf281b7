/**
 * The two ways to halt an execution (see `Execution.ts`) without ending its workflow. Neither returns to its
 * caller, and the workflow's code can catch neither.
 *
 * - To _suspend_ it saves the result `Suspended`. That is possible only while the function is running.
 * - To _abandon_ it saves nothing, and the workflow is replayed. That is what is left once the function has
 *   exited. The compensations that have not run yet are skipped.
 */
import * as Effect from "effect/Effect"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { abandonCaller, interruptAsAbandoned } from "../storage/Abandonment.ts"
import type { Execution, Part } from "./Execution.ts"

/**
 * Suspends a workflow's function, or a step. Effect takes either as suspended if its fiber is interrupted
 * while `instance.suspended` is set. `Workflow.suspend` would interrupt only the caller, which may be just
 * one branch of a race.
 */
export const suspend = ({ fiber, instance }: Part): Effect.Effect<never> =>
  Effect.withFiber((caller) => {
    instance.suspended = true
    fiber.interruptUnsafe(fiber.id)
    caller.interruptUnsafe(caller.id)
    // The caller may be in an uninterruptible region, so open one in which the interruption takes effect.
    return Effect.interruptible(Effect.never)
  })

/**
 * Suspends the workflow's function once its running steps have finished. Another branch of `Effect.all` may
 * be running a charge, whose outcome would be unknown if it were cut off.
 */
export const suspendAfterSteps = (execution: Execution): Effect.Effect<never> =>
  Effect.andThen(execution.noRunningSteps.await, suspend(execution))

/**
 * Waits until the runner stops, which interrupts the wait, and then abandons the execution. Use it where only
 * another release can help. A replay under this release would be blocked at the same point, and on its way
 * would repeat the compensations that aren't steps.
 */
export const abandonWhenRunnerStops = (execution: Execution): Effect.Effect<never> =>
  abandonAfter(Effect.never, execution)

/** Abandons the execution as soon as `wait` is over, or is interrupted. */
export const abandonAfter = (wait: Effect.Effect<void>, execution: Execution): Effect.Effect<never> =>
  Effect.interruptible(wait).pipe(
    Effect.onInterrupt(() => abandon(execution)),
    Effect.andThen(abandon(execution))
  )

/**
 * Marks the workflow as abandoned, which makes Effect skip its compensations. Then interrupts the caller, and
 * the fiber that would save the workflow's result.
 */
const abandon = (execution: Execution): Effect.Effect<never> =>
  Effect.suspend(() => {
    // The two are usually the same fiber. But inside a compensation with a timeout, the caller is only a
    // branch of that timeout, and the saving fiber would save a result although compensations were skipped.
    if (execution.savingFiber !== undefined) interruptAsAbandoned(execution.savingFiber)
    return Effect.provideService(abandonCaller, WorkflowInstance, execution.instance)
  })
