/**
 * Records what the clients of a system have seen, for checks that know nothing of the cluster's internals.
 *
 * An operation _history_ has one record for each operation of a client: its input, its outcome, and the times
 * of its call and its return. A `Recorder` writes the history while a workload runs, `Linearizability` checks
 * it, and `KvHistoryText` converts the history of a key-value store to and from text.
 *
 * Times are nanoseconds since the recorder was made. Under a `TestClock` they count from that clock's start
 * instead, so that they match the times in the test's trace. A recorder never uses the same time twice. The
 * order of events is therefore preserved even while the clock stands still, as a test's clock often does.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { isTestClock } from "../time/TestClockMover.ts"

/** The outcome of an operation, as its client knows it. */
export type Outcome<Output> =
  | { readonly _tag: "Ok"; readonly output: Output }
  /** It certainly had no effect and never will. */
  | { readonly _tag: "Fail" }
  /** It may have taken effect, or may still do so at any later time. */
  | { readonly _tag: "Unknown" }

/**
 * One operation by one client.
 *
 * @since 0.1.0
 * @category models
 */
export interface Operation<Input, Output> {
  readonly client: number
  readonly input: Input
  readonly callNanos: number
  /** When the response arrived, or when the client gave up. Never before the call. */
  readonly returnNanos: number
  readonly outcome: Outcome<Output>
}

/** An operation that is about to be recorded, and how to turn the result of its Effect into an `Outcome`. */
export interface Asked<Input, Output, A, E> {
  readonly client: number
  readonly input: Input
  /** Converts the value of a successful operation to the output that is recorded. */
  readonly output: (value: A) => Output
  /** Whether this error proves that the operation has had no effect, and never will. */
  readonly didNotHappen: (error: E) => boolean
}

/**
 * Records client operations, with their times and outcomes.
 *
 * @since 0.1.0
 * @category models
 */
export interface Recorder<Input, Output> {
  /**
   * Runs and records one operation. The outcome is `Ok` if the effect succeeds, `Fail` if it fails with an
   * error for which `didNotHappen` returns true, and `Unknown` otherwise: after another error, a defect or an
   * interruption.
   */
  readonly record: <A, E, R>(
    effect: Effect.Effect<A, E, R>,
    asked: Asked<Input, Output, A, E>
  ) => Effect.Effect<A, E, R>
  /**
   * Records an operation from non-Effect code: it starts now and ends when the returned function is called.
   */
  readonly begin: <A, E>(asked: Asked<Input, Output, A, E>) => (exit: Exit.Exit<A, E>) => Outcome<Output>
  /** All operations so far, in call order. Those still in flight are `Unknown`. */
  readonly operations: Effect.Effect<ReadonlyArray<Operation<Input, Output>>>
}

/**
 * A mutable `Operation`. Histories are long, so the record is updated in place when the operation ends,
 * instead of being copied.
 */
interface Recorded<Input, Output> {
  readonly client: number
  readonly input: Input
  readonly callNanos: number
  returnNanos: number
  outcome: Outcome<Output>
}

/** The `returnNanos` of an operation that has not ended yet. */
const stillRunning = -1

const unknownOutcome: Outcome<never> = { _tag: "Unknown" }

/**
 * Makes a recorder that uses the current `Clock` and stores all operations.
 *
 * @since 0.1.0
 * @category constructors
 */
export const make = <Input, Output>(): Effect.Effect<Recorder<Input, Output>> =>
  Clock.clockWith((clock) =>
    Effect.sync(() => {
      const nextTimestamp = makeTimestamps(clock)
      const history: Array<Recorded<Input, Output>> = []
      const begin: Recorder<Input, Output>["begin"] = ({ client, input, output, didNotHappen }) => {
        const recorded: Recorded<Input, Output> = {
          client,
          input,
          callNanos: nextTimestamp(),
          returnNanos: stillRunning,
          outcome: unknownOutcome
        }
        history.push(recorded)
        return (exit) => {
          recorded.returnNanos = nextTimestamp()
          recorded.outcome = Exit.isSuccess(exit)
            ? { _tag: "Ok", output: output(exit.value) }
            : { _tag: isSureFailure(exit.cause, didNotHappen) ? "Fail" : "Unknown" }
          return recorded.outcome
        }
      }
      return {
        begin,
        record: (effect, asked) =>
          Effect.suspend(() => {
            const end = begin(asked)
            return Effect.onExit(effect, (exit) => Effect.sync(() => void end(exit)))
          }),
        // An operation that is still running is reported as if its client gave up now.
        operations: Effect.sync(() =>
          history.map((recorded) =>
            recorded.returnNanos === stillRunning ? { ...recorded, returnNanos: nextTimestamp() } : recorded
          )
        )
      }
    })
  )

/**
 * About 52 days. A `number` can tell one nanosecond from the next only up to twice this time. So if a test's
 * clock is already past it, the recorder counts from its own start after all.
 */
const maxTestClockStartNanos = 2n ** 52n

/**
 * Makes the source of a recorder's timestamps, which strictly increase. Each is the clock's time, or one
 * nanosecond after the previous timestamp if that is later.
 */
const makeTimestamps = (clock: Clock.Clock): (() => number) => {
  const startNanos = clock.monotonicTimeNanosUnsafe()
  const originNanos = isTestClock(clock) && startNanos < maxTestClockStartNanos ? 0n : startNanos
  let lastTimestamp = -1
  // The clock's latest reading, and its distance from the origin. The distance is computed only when the
  // reading changes, because creating a `bigint` is expensive, and a simulated clock rarely moves.
  let lastReadingNanos = startNanos
  let elapsedNanos = Number(startNanos - originNanos)
  return () => {
    const readingNanos = clock.monotonicTimeNanosUnsafe()
    if (readingNanos !== lastReadingNanos) {
      lastReadingNanos = readingNanos
      elapsedNanos = Number(readingNanos - originNanos)
    }
    lastTimestamp = Math.max(elapsedNanos, lastTimestamp + 1)
    return lastTimestamp
  }
}

/** Whether the operation certainly had no effect. After a defect or an interruption, nobody can be sure. */
const isSureFailure = <E>(cause: Cause.Cause<E>, didNotHappen: (error: E) => boolean): boolean =>
  cause.reasons.length > 0 &&
  cause.reasons.every((reason) => Cause.isFailReason(reason) && didNotHappen(reason.error))
