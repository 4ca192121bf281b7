/**
 * Makes one attempt of a step, and says how it has ended. `AttemptLoop.ts` decides what follows a failure.
 *
 * Only a value or a declared error is a _result_, which the workflow gets. After anything else, nobody knows
 * whether the attempt has done its work.
 */
import { PermanentFailure, RetryAfter } from "@effect-raft/core/StateMachine"
import { JobPolicy, OnDefect, reportDefects } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type { Scope } from "effect/Scope"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { type Execution, isEnding } from "../workflows/Execution.ts"
import type { Kind } from "./Kinds.ts"
import type { Policy } from "./StepOptions.ts"

export interface Step<A, E, R> {
  readonly name: string
  readonly kind: Kind
  readonly policy: Policy
  readonly execute: Effect.Effect<A, unknown, R>
  readonly isDeclared: (error: unknown) => error is E
}

export interface Failure {
  readonly _tag: "Failure"
  readonly error: unknown
  /** Whether the error is a `PermanentFailure`, which makes this attempt the last one. */
  readonly isPermanent?: boolean
  /** The least delay until the next attempt, from a `RetryAfter`. */
  readonly afterMillis?: number | undefined
}

export type Outcome<A, E> = { readonly _tag: "Result"; readonly exit: Exit.Exit<A, E> } | Failure

export const run = Effect.fnUntraced(function* <A, E, R>(
  step: Step<A, E, R>,
  execution: Execution
): Effect.fn.Return<Outcome<A, E>, never, Exclude<R, Scope> | WorkflowInstance> {
  const { timeoutMillis } = step.policy
  const instance = yield* WorkflowInstance
  const exit = yield* Effect.exit(Effect.timeoutOption(Effect.scoped(step.execute), timeoutMillis))
  if (Exit.isSuccess(exit)) {
    const valueInTime = exit.value
    if (Option.isSome(valueInTime)) return { _tag: "Result", exit: Exit.succeed(valueInTime.value) }
    return { _tag: "Failure", error: new Cause.TimeoutError(`it timed out after ${timeoutMillis / 1000} s`) }
  }

  if (instance.suspended) return yield* handleSuspension(instance, execution)

  // `PermanentFailure` and `RetryAfter` come before the declared errors, whose Schema may match them too.
  const error = Cause.squash(exit.cause)
  if (error instanceof PermanentFailure) return { _tag: "Failure", error, isPermanent: true }
  if (error instanceof RetryAfter)
    return { _tag: "Failure", error, afterMillis: JobPolicy.toAfterMillis(error.after) }

  // A declared error is not a result if it was thrown, or comes with a defect, such as a finalizer's.
  const isCleanFailure = Cause.hasFails(exit.cause) && !Cause.hasDies(exit.cause)
  if (isCleanFailure && step.isDeclared(error)) return { _tag: "Result", exit: Exit.fail(error) }

  reportDefects(yield* OnDefect, `The step "${step.name}" of ${instance.workflow._tag}`, exit.cause)
  return { _tag: "Failure", error }
})

/**
 * Code that suspends its step, as a wait for a child does, usually suspends the workflow too. But a workflow
 * that is ending can't be suspended: Effect would go on to its other compensations, and then replay it at
 * once, in an endless loop. There the attempt fails instead, so the next one looks again after a backoff.
 */
const handleSuspension = (
  stepInstance: WorkflowInstance["Service"],
  execution: Execution
): Effect.Effect<Failure> =>
  Effect.suspend(() => {
    // An abandoned step is left to the next runner (see `Abandonment.ts`).
    if (!isEnding(execution) || stepInstance.abandoned) return Effect.interrupt
    stepInstance.suspended = false
    const error = new Error("it is still waiting for a child, a job, a timer or a signal")
    return Effect.succeed({ _tag: "Failure", error })
  })
