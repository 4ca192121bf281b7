/**
 * Attempts a step until it has a result, or until its kind (`Kinds.ts`) lets it stop. All attempts run inside
 * one activity, so nothing but the result is saved, and another runner begins again with the first attempt.
 *
 * A step stops for an interrupt or a deletion by suspending itself. Effect then ends the workflow.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { Scope } from "effect/Scope"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { awaitInterrupt } from "../workflows/DeletedRuns.ts"
import { isEnding, suspendAsFailed } from "../workflows/Execution.ts"
import * as Attempt from "./Attempt.ts"
import { mayGiveUp } from "./Kinds.ts"
import * as Retries from "./Retries.ts"
import { CallerInterrupted } from "./StepEngine.ts"
import type { StepRunner, Surroundings } from "./StepRunner.ts"

export const run = Effect.fnUntraced(function* <A, E, R>(
  step: Attempt.Step<A, E, R>,
  surroundings: Surroundings
): Effect.fn.Return<A, E, Exclude<R, Scope> | WorkflowInstance> {
  const { execution, runner } = surroundings
  const planRetry = Retries.makePlanner(step.policy)
  // A compensation runs because of an interrupt, so that interrupt must not stop it.
  const stopsForInterrupt = mayGiveUp(step.kind) && !isEnding(execution)
  const isAbortable = stopsForInterrupt && step.kind === "Abortable"
  const attempt = isAbortable ? unlessInterrupted(Attempt.run(step)) : Attempt.run(step)

  while (true) {
    const outcome = yield* attempt
    if (outcome._tag === "Result") return yield* outcome.exit

    const { error } = outcome
    const retry = yield* planRetry(outcome)
    if (retry._tag === "UsedUp") {
      if (mayGiveUp(step.kind)) return yield* Effect.die(error)
      if (yield* canWaitForOperator(surroundings)) {
        const reason = `attempt ${retry.attempt} of the step "${step.name}" was its last, and failed`
        return yield* suspendAsFailed(execution, `${reason}: ${ErrorText.describeError(error)}`)
      }
    }
    yield* logRetry(runner, step.name, retry, error)

    const pause = Effect.andThen(Effect.sleep(retry.waitMillis), stopIfDeleted(runner, step.name))
    yield* stopsForInterrupt ? unlessInterrupted(pause) : pause
  }
})

/**
 * Whether the workflow can wait for an operator's retry. If it is ending, or has an interrupt, or the step's
 * caller was interrupted, then it would end instead, and leave the step behind.
 */
const canWaitForOperator = Effect.fnUntraced(function* ({ execution, runner }: Surroundings) {
  if (isEnding(execution)) return false
  const hasInterrupt = yield* runner.hasInterrupt
  const callerInterrupted = yield* CallerInterrupted
  return !hasInterrupt && !callerInterrupted.isOpen()
})

const suspendStep: Effect.Effect<never, never, WorkflowInstance> = WorkflowInstance.use(Workflow.suspend)

/** Cuts the effect off, and suspends the step, when the workflow or the step's caller is interrupted. */
const unlessInterrupted = <A, R>(
  effect: Effect.Effect<A, never, R>
): Effect.Effect<A, never, R | WorkflowInstance> => {
  const awaitCallerInterrupt = CallerInterrupted.use((latch) => latch.await)
  const awaitEither = Effect.raceFirst(awaitInterrupt, awaitCallerInterrupt)
  // The interrupt is the first branch, so that the effect does not begin if the interrupt is already there.
  return Effect.raceFirst(Effect.andThen(awaitEither, suspendStep), effect)
}

/** Nothing tells a runner that an operator has deleted a workflow, so the step asks before each retry. */
const stopIfDeleted = Effect.fnUntraced(function* (runner: StepRunner, name: string) {
  const isStored = yield* runner.hasActivity(name, yield* Activity.CurrentAttempt)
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
