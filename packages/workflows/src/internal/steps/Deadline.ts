/**
 * Waits for a deferred until a deadline, for `Step.wait`.
 *
 * The wait starts a durable timer. All times in this rule are the log's, and not a runner's:
 *
 * ```text
 * deadline           = the time when the timer was saved + the timeout
 * a value is in time = the time when the value was saved <= deadline
 * ```
 *
 * The deferred and the timer race in `DurableDeferred.raceAll`, which saves the wait's result for replays.
 * The winner only wakes the workflow, and both branches then apply the same rule. After a pause or a restore,
 * both may be ready, so the winner says nothing about which came first.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as Mistakes from "../workflows/Mistakes.ts"
import * as StepOptions from "./StepOptions.ts"
import { currentSurroundings, type StepRunner } from "./StepRunner.ts"

interface Wait {
  readonly runner: StepRunner
  /** The name of the first timer, and of the race. */
  readonly timerName: string
  readonly timeoutMillis: number
}

export const wait = Effect.fnUntraced(function* <S extends Schema.Top, E extends Schema.Top>(
  deferred: DurableDeferred.DurableDeferred<S, E>,
  options: unknown
) {
  const { name, timeoutMillis } = StepOptions.resolveWait(deferred.name, options)
  return yield* Mistakes.checkWait(name, raceAgainstDeadline(deferred, name, timeoutMillis))
})

const raceAgainstDeadline = Effect.fnUntraced(function* <S extends Schema.Top, E extends Schema.Top>(
  deferred: DurableDeferred.DurableDeferred<S, E>,
  name: string,
  givenMillis: number
) {
  const { runner } = yield* currentSurroundings
  const timeoutMillis = yield* saveTimeout(name, givenMillis)
  const thisWait: Wait = { runner, timerName: `deadline of ${name}`, timeoutMillis }

  // A late error must not fail the wait, so this ignores how the deferred has ended.
  const awaitCompletion = Effect.asVoid(Effect.exit(DurableDeferred.await(deferred)))
  const decide = Effect.gen(function* () {
    if (!(yield* isInTime(thisWait, deferred.name))) return Option.none()
    // The deferred is complete, so this only reads its value or error.
    return Option.some(yield* DurableDeferred.await(deferred))
  })

  // `decide` is inside the race, so that the deferred's error fails the race too. An operator's retry deletes
  // what has failed, so it then repeats the whole wait, and the deadline also applies to the next value.
  const race = DurableDeferred.raceAll({
    name: thisWait.timerName,
    success: Schema.Option(deferred.successSchema),
    error: deferred.errorSchema,
    effects: [Effect.andThen(awaitCompletion, decide), Effect.andThen(awaitDeadline(thisWait), decide)]
  })
  return yield* keepFirstError(race)
})

/**
 * Saves the timeout when the wait begins, and returns the saved one in each replay. A replay may be given
 * another timeout, because the workflow computes it from the time, or a release has changed it.
 */
const saveTimeout = (waitName: string, givenMillis: number) =>
  Activity.make({
    name: `timeout of ${waitName}`,
    success: Schema.Int,
    // A sleep of zero would save no timer.
    execute: Effect.succeed(Math.max(givenMillis, 1))
  })

/** Whether the deferred is complete, and was completed by the deadline. */
const isInTime = Effect.fnUntraced(function* (
  { runner, timeoutMillis, timerName }: Wait,
  deferredName: string
) {
  const valueMillis = yield* runner.deferredSavedMillis(deferredName)
  if (Option.isNone(valueMillis)) return false
  const startMillis = yield* runner.timerSavedMillis(timerName)
  // A value from before the wait can get here while the other branch is still saving the timer. A saved timer
  // is deleted only when the workflow ends or starts over, so a missing one means that the value came first.
  if (Option.isNone(startMillis)) return true
  return valueMillis.value <= startMillis.value + timeoutMillis
})

/**
 * Sleeps until the log's time has reached the deadline. Effect sets and fires a timer by the runners' clocks.
 * If the clock that has set it was two minutes slow, it can fire two minutes early, and the wait would miss a
 * value that is still in time. So a further timer covers whatever is left.
 */
const awaitDeadline = Effect.fnUntraced(function* ({ runner, timeoutMillis, timerName }: Wait) {
  let firedMillis = yield* runTimer(runner, timerName, timeoutMillis)
  const deadlineMillis = (yield* expectSaved(runner.timerSavedMillis(timerName))) + timeoutMillis
  for (let part = 2; firedMillis < deadlineMillis; part++) {
    firedMillis = yield* runTimer(runner, `${timerName}, part ${part}`, deadlineMillis - firedMillis)
  }
})

/** Sleeps on a durable timer, and returns the log's time when it fired, which is the same in each replay. */
const runTimer = Effect.fnUntraced(function* (runner: StepRunner, name: string, duration: number) {
  // The threshold makes even a short sleep a durable timer.
  yield* DurableClock.sleep({ name, duration, inMemoryThreshold: 0 })
  const { deferred: fired } = DurableClock.make({ name, duration })
  return yield* expectSaved(runner.deferredSavedMillis(fired.name))
})

/** The times of a timer that has fired are missing only if the workflow was deleted, which stops it here. */
const expectSaved = Effect.fnUntraced(function* <R>(lookUp: Effect.Effect<Option.Option<number>, never, R>) {
  const millis = yield* lookUp
  return Option.isSome(millis) ? millis.value : yield* Workflow.suspend(yield* WorkflowInstance)
})

/** A race that fails has the errors of both branches, so an operator would see the deferred's error twice. */
const keepFirstError = <A, E, R>(race: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.catch(race, (firstError) => Effect.fail(firstError))
