/**
 * Makes an interrupted caller wait until its step has stopped.
 *
 * A step's _caller_ is the fiber of the workflow that waits for it. The step's code does not run in that
 * fiber: the caller sends a request, and Effect's engine runs the code and saves the reply. A caller is
 * interrupted if another branch of `Effect.all` fails, if a signal makes Effect replay the workflow, or if
 * the runner stops.
 *
 * Effect would then cancel the request, and go on without waiting for the code. So a refund could overtake a
 * charge that is still on its way. Instead, we only tell the code, and `AttemptLoop.ts` decides when to
 * stop.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import type * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { aroundActivity } from "../workflows/EngineWrappers.ts"

/** Inside a step, a latch that opens when its caller is interrupted. */
export const CallerInterrupted = Context.Reference<Latch.Latch>("@effect-raft/workflows/CallerInterrupted", {
  defaultValue: () => Latch.makeUnsafe()
})

/** Requests a step with `sendRequest`, and returns its reply. */
export const call = Effect.fnUntraced(function* <Step extends Activity.Any, Reply, R>(
  step: Step,
  sendRequest: (step: Step) => Effect.Effect<Reply, never, R>
) {
  const callerInterrupted = Latch.makeUnsafe()
  /** The step's code holds this lock while it runs. */
  const codeLock = Semaphore.makeUnsafe(1)
  const lockedStep = aroundActivity(step, (code) =>
    codeLock.withPermit(runForCaller(code, callerInterrupted))
  )

  // The request has a fiber of its own, so that interrupting the caller does not cancel it.
  const request = yield* Effect.forkChild(sendRequest(lockedStep), { startImmediately: true })

  const stopStep = Effect.gen(function* () {
    yield* callerInterrupted.open
    // Wait for the code, and not for its reply, which never comes if the runner is stopping.
    yield* codeLock.withPermit(Effect.void)
    yield* Fiber.interrupt(request)
  })
  return yield* Fiber.join(request).pipe(
    Effect.onInterrupt(() => stopStep),
    Effect.catchCauseIf(Cause.hasInterruptsOnly, interruptCaller)
  )
})

/**
 * Runs the step's code, unless its caller is already interrupted. That caller may have found the lock free
 * and gone on, so the step is suspended: it ends without a result.
 */
const runForCaller = <A, E, R>(code: Effect.Effect<A, E, R>, callerInterrupted: Latch.Latch) =>
  WorkflowInstance.use((stepInstance) =>
    callerInterrupted.isOpen()
      ? Workflow.suspend(stepInstance)
      : Effect.provideService(code, CallerInterrupted, callerInterrupted)
  )

/**
 * Passes an interruption of the request's fiber on to the caller. The storage interrupts that fiber if the
 * runner is stopping, or the workflow was deleted. `Fiber.join` makes that a mere failure, which the
 * workflow's code could catch.
 *
 * The annotations are passed on too. One of them, `Abandon`, tells Effect to leave the workflow to the next
 * runner, and to run no compensation (see `Abandonment.ts`).
 */
const interruptCaller = (cause: Cause.Cause<never>): Effect.Effect<never> =>
  Effect.withFiber((caller) => {
    caller.interruptUnsafe(caller.id, Cause.annotations(cause))
    return Effect.interruptible(Effect.never)
  })
