/**
 * Attempts a step until it has a result, or until its kind (`Kinds.ts`) lets it stop. All attempts run inside
 * one activity, so nothing but the result is saved, and another runner begins again with the first attempt.
 *
 * A step stops for an interrupt or a deletion by _suspending_: it ends without a result, and Effect decides
 * what becomes of the workflow. The step's caller is the workflow's fiber that waits for it
 * (`StepCaller.ts`).
 *
 * An attempt begins only while the runner holds the lock on the workflow's shard. Suppose that its process is
 * frozen during a backoff, and another runner takes the order over and refunds it. When the first one
 * continues, its backoff is over before it learns that the lock is lost, and it would charge again.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { block } from "../workflows/Blocking.ts"
import { type Execution, isEnding } from "../workflows/Execution.ts"
import { awaitWorkflowInterrupt } from "../workflows/Generation.ts"
import * as Attempt from "./Attempt.ts"
import { mayGiveUp } from "./Kinds.ts"
import * as Retries from "./Retries.ts"
import { CallerInterrupted } from "./StepCaller.ts"
import { activityNamed, type StepRunner, type Surroundings } from "./StepRunner.ts"

export const run = Effect.fnUntraced(function* <A, E, R>(
  step: Attempt.Step<A, E, R>,
  surroundings: Surroundings
): Effect.fn.Return<A, E, Exclude<R, Scope.Scope> | WorkflowInstance> {
  const { execution, runner } = surroundings
  const planRetry = Retries.makePlanner(step.policy)
  const fullAttempt = Attempt.run(step, execution)
  const attempt = step.kind === "Abortable" ? unlessInterrupted(fullAttempt, execution) : fullAttempt

  yield* runner.awaitLock
  while (true) {
    const outcome = yield* attempt
    if (outcome._tag === "Result") return yield* outcome.exit

    const { error } = outcome
    const retry = yield* planRetry(outcome)
    if (retry._tag === "UsedUp") {
      if (mayGiveUp(step.kind)) return yield* Effect.die(error)
      if (yield* canWaitForOperator(surroundings)) {
        const reason = `attempt ${retry.attempt} of the step "${step.name}" was its last, and failed`
        return yield* block(execution, `${reason}: ${ErrorText.describeError(error)}`)
      }
      // The step may neither be given up nor wait for an operator, so it continues past its last attempt.
    }
    yield* logRetry(runner, step.name, retry, error)

    const pause = Effect.sleep(retry.waitMillis).pipe(
      Effect.andThen(stopIfDeleted(runner, step.name)),
      Effect.andThen(runner.awaitLock)
    )
    if (mayGiveUp(step.kind)) yield* unlessInterrupted(pause, execution)
    else yield* pause
  }
})

/**
 * A workflow can wait for an operator's retry only if it will suspend. Otherwise it leaves the step behind.
 */
const canWaitForOperator = Effect.fnUntraced(function* ({ execution, runner }: Surroundings) {
  if (isEnding(execution)) return false
  if (yield* runner.hasInterrupt) return false
  // A signal for another branch interrupts the step's caller, but only to suspend the workflow and replay it.
  if (execution.instance.suspended) return true
  // After any other interruption of the caller, the workflow continues without the step.
  const callerInterrupted = yield* CallerInterrupted
  return !callerInterrupted.isOpen()
})

const suspendStep: Effect.Effect<never, never, WorkflowInstance> = WorkflowInstance.use(Workflow.suspend)

/** Cuts the effect off, and suspends the step, when the workflow or the step's caller is interrupted. */
const unlessInterrupted = <A, R>(
  effect: Effect.Effect<A, never, R>,
  execution: Execution
): Effect.Effect<A, never, R | WorkflowInstance> =>
  // The interrupt is the first branch, so that the effect does not begin if the interrupt is already there.
  Effect.raceFirst(Effect.andThen(awaitInterrupt(execution), suspendStep), effect)

const awaitInterrupt = Effect.fnUntraced(function* (execution: Execution) {
  const callerInterrupted = yield* CallerInterrupted
  // A compensation may run because of the workflow's interrupt, so that interrupt must not stop it.
  if (isEnding(execution)) return yield* callerInterrupted.await
  yield* Effect.raceFirst(awaitWorkflowInterrupt, callerInterrupted.await)
})

/** Nothing tells a runner that an operator has deleted a workflow, so the step asks before each retry. */
const stopIfDeleted = Effect.fnUntraced(function* (runner: StepRunner, name: string) {
  const isStored = yield* runner.hasActivity(yield* activityNamed(name))
  if (!isStored) return yield* suspendStep
})

const logRetry = Effect.fnUntraced(function* (
  runner: StepRunner,
  name: string,
  { _tag, attempt, waitMillis }: Retries.Retry,
  error: unknown
) {
  const { executionId, workflow } = yield* WorkflowInstance
  const subject = `Attempt ${attempt} of the step "${name}" of the workflow ${workflow._tag} (${executionId})`
  const detail = `retrying in ${waitMillis / 1000} s: ${ErrorText.describeError(error)}`
  // The log limits its rate by topic. A step's name may contain data, so it is not part of the topic.
  const topic = `${_tag} ${workflow._tag}`
  switch (_tag) {
    case "FreeWait":
      return yield* runner.logWarning(topic, `${subject} was told to wait, and does not count; ${detail}`)
    case "Backoff":
      return yield* runner.logWarning(topic, `${subject} failed; ${detail}`, error)
    case "UsedUp": {
      const advice = "The workflow can't end without this step. Fix the cause, or delete it with --force"
      return yield* runner.logError(topic, `${subject} failed. ${advice}; ${detail}`, error)
    }
  }
})
