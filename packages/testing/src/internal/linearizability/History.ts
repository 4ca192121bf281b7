/**
 * Records client operations with their times and results, for checks that know nothing of the cluster's
 * internals.
 *
 * A history has one record for each client operation, with the times between which it took effect, if it did.
 * A recorder writes it while a workload runs, `Linearizability` checks it, and `KvModel` converts it to and
 * from text.
 *
 * Times are nanoseconds since the start of the recorder, or under a `TestClock` since the start of that, like
 * those of a trace. No two times of a recorder are equal, so the order of events is preserved even if the
 * clock does not move, as in a test between two steps.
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

/** An operation, and the functions that interpret its result. */
export interface Asked<Input, Output, A, E> {
  readonly client: number
  readonly input: Input
  readonly output: (value: A) => Output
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

/** A recorded operation. It is updated in place when it ends, because there are many. */
interface Recorded<Input, Output> {
  readonly client: number
  readonly input: Input
  readonly callNanos: number
  returnNanos: number
  outcome: Outcome<Output>
}

/** The return time of an operation that still runs. */
const stillRunning = -1

const unknown: Outcome<never> = { _tag: "Unknown" }

/**
 * Makes a recorder that uses the current `Clock` and stores all operations.
 *
 * @since 0.1.0
 * @category constructors
 */
export const make = <Input, Output>(): Effect.Effect<Recorder<Input, Output>> =>
  Clock.clockWith((clock) =>
    Effect.sync(() => {
      const stamp = makeStamp(clock)
      const begun: Array<Recorded<Input, Output>> = []
      const begin: Recorder<Input, Output>["begin"] = ({ client, input, output, didNotHappen }) => {
        const recorded: Recorded<Input, Output> = {
          client,
          input,
          callNanos: stamp(),
          returnNanos: stillRunning,
          outcome: unknown
        }
        begun.push(recorded)
        return (exit) => {
          recorded.returnNanos = stamp()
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
        operations: Effect.sync(() =>
          begun.map((recorded) =>
            recorded.returnNanos === stillRunning ? { ...recorded, returnNanos: stamp() } : recorded
          )
        )
      }
    })
  )

/** Returns the clock's time, or one nanosecond after the last result if the clock has not moved. */
const makeStamp = (clock: Clock.Clock): (() => number) => {
  const startNanos = clock.monotonicTimeNanosUnsafe()
  // After 52 days of virtual time, too few numbers are left that can tell one nanosecond from the next.
  const origin = isTestClock(clock) && startNanos < 2n ** 52n ? 0n : startNanos
  let last = -1
  // Creating big integers is expensive, and a simulated clock rarely moves.
  let [knownNanos, knownSince] = [startNanos, Number(startNanos - origin)]
  return () => {
    const nanos = clock.monotonicTimeNanosUnsafe()
    if (nanos !== knownNanos) [knownNanos, knownSince] = [nanos, Number(nanos - origin)]
    return (last = Math.max(knownSince, last + 1))
  }
}

const isSureFailure = <E>(cause: Cause.Cause<E>, didNotHappen: (error: E) => boolean): boolean =>
  cause.reasons.length > 0 &&
  cause.reasons.every((reason) => Cause.isFailReason(reason) && didNotHappen(reason.error))
