/**
 * Waits for a deferred until a deadline, for `Step.wait`.
 *
 * The wait is a saved race between the deferred and a durable timer, but the winner only wakes the workflow.
 * After a pause or a restore, both may be there, in either order. So the log decides: a value is _in time_ if
 * the log got it no later than the timeout after it got the timer. Both times are the log's own, so the
 * runner's clock plays no part in that comparison.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as StepOptions from "./StepOptions.ts"
import { currentSurroundings, type StepRunner } from "./StepRunner.ts"

interface Deadline {
  /** The name of the timer, and of the race. */
  readonly name: string
  readonly timeoutMillis: number
}

export const wait = Effect.fnUntraced(function* <S extends Schema.Top, E extends Schema.Top>(
  deferred: DurableDeferred.DurableDeferred<S, E>,
  options: unknown
) {
  const { name, timeoutMillis } = StepOptions.resolveWait(deferred.name, options)
  const { runner } = yield* currentSurroundings
  const deadline = yield* saveDeadline(name, timeoutMillis)

  const valueIfInTime = Effect.when(
    DurableDeferred.await(deferred),
    isInTime(runner, deferred.name, deadline)
  )
  const awaitValue = Effect.exit(DurableDeferred.await(deferred))
  // The threshold makes even a short sleep a durable timer.
  const awaitTimer = DurableClock.sleep({
    name: deadline.name,
    duration: deadline.timeoutMillis,
    inMemoryThreshold: 0
  })
  // The race saves the value or the error itself. An operator's retry deletes a deferred that has failed, and
  // then deletes the race too, so the deadline also applies to the next value.
  const race = DurableDeferred.raceAll({
    name: deadline.name,
    success: Schema.Option(deferred.successSchema),
    error: deferred.errorSchema,
    effects: [Effect.andThen(awaitValue, valueIfInTime), Effect.andThen(awaitTimer, valueIfInTime)]
  })
  // A race that fails has the failures of both branches, which would show the deferred's error twice.
  return yield* Effect.catch(race, (firstError) => Effect.fail(firstError))
})

/**
 * Returns the deadline with which the wait has first begun. A replay may pass another timeout, because it is
 * computed from the time or a release has changed it, but the timer stays as it was saved.
 */
const saveDeadline = Effect.fnUntraced(function* (waitName: string, givenMillis: number) {
  const timeoutMillis = yield* Activity.make({
    name: `timeout of ${waitName}`,
    success: Schema.Int,
    // A sleep of zero would save no timer.
    execute: Effect.succeed(Math.max(givenMillis, 1))
  })
  const deadline: Deadline = { name: `deadline of ${waitName}`, timeoutMillis }
  return deadline
})

const isInTime = Effect.fnUntraced(function* (runner: StepRunner, deferredName: string, deadline: Deadline) {
  const valueMillis = yield* runner.deferredSavedMillis(deferredName)
  if (Option.isNone(valueMillis)) return false
  const startMillis = yield* runner.timerSavedMillis(deadline.name)
  // The value was there before the timer is even saved.
  if (Option.isNone(startMillis)) return true
  return valueMillis.value <= startMillis.value + deadline.timeoutMillis
})
