/**
 * Helpers for calling `ClusterMachine`, which the message storage, the runner storage and the persisted
 * queues share. They limit how long a call takes, and make its arguments fit into a command or a query.
 *
 * The storages call as the server, whoever uses them. A route may start a workflow or offer an element on
 * behalf of a web user, whom `ClusterMachine` would deny, because its methods are only for operators.
 */
import * as Caller from "@effect-raft/core/Caller"
import { RaftError, specificOf } from "@effect-raft/core/RaftError"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import { PersistenceError } from "effect/cluster/ClusterError"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ParentSpan } from "effect/Tracer"

/**
 * Traces a call only if it has a parent span. Heartbeats, lock renewals and polls belong to no request, and
 * each of them would otherwise start a trace of its own.
 */
const withoutRootSpan = <A, E>(call: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.flatMap(Effect.serviceOption(ParentSpan), (parent) =>
    Option.isSome(parent) ? call : Effect.withTracerEnabled(call, false)
  )

/**
 * Fails with a `TimeoutError` if the call has no answer within `duration`. The call is made interruptible, so
 * that the timeout also works in an uninterruptible region, such as a finalizer.
 *
 * Until the timeout, the call's session retries it, and ensures that a command is applied at most once. A
 * command that has timed out may still be applied, but not after a later command of the same session. So a
 * delayed release can't free a lock that the runner has acquired again.
 */
export const limited = <A, E>(
  call: Effect.Effect<A, E>,
  duration: Duration.Input = "5 seconds"
): Effect.Effect<A, E | Cause.TimeoutError> =>
  Effect.timeoutOrElse(Effect.interruptible(withoutRootSpan(Caller.asServer(call))), {
    duration,
    orElse: () =>
      Effect.fail(
        new Cause.TimeoutError(
          `No answer within ${Duration.format(Duration.fromInputUnsafe(duration))}: the nodes have no quorum, or are overloaded or unreachable. ` +
            "If this process is a client, check that its endpoints are the nodes' `clients` addresses"
        )
      )
  })

/**
 * Like {@link limited}, but wraps every error in the `PersistenceError` that Effect's storages must fail with.
 */
export const call = <A, E>(
  effect: Effect.Effect<A, E>,
  duration?: Duration.Input
): Effect.Effect<A, PersistenceError> =>
  Effect.catchCause(limited(effect, duration), (cause) =>
    Effect.fail(new DescribedPersistenceError({ cause: Cause.squash(cause) }))
  )

/** Effect's own class has an empty message, and `Workflow.execute` dies with this error as it is. */
class DescribedPersistenceError extends PersistenceError {
  override get message(): string {
    const { cause } = this
    const failure = `A call to the cluster's storage failed. ${ErrorText.describeError(cause)}`
    // The state machine's own refusals, such as `MessagesFull`, already say what to do.
    if (!(cause instanceof RaftError) && !Cause.isTimeoutError(cause)) return failure
    const mayTakeEffect = Cause.isTimeoutError(cause) || cause.outcome === "unknown"
    const outcome = mayTakeEffect ? "This call may still take effect" : "This call had no effect"
    // `Workflow.execute` makes further calls while it waits, so the failed call need not be the start.
    return `${failure}. ${outcome}. If you were executing a workflow, it may have started: execute it again with the same idempotency key, which does not start it twice`
  }
}

/**
 * Gives `answer` for a query that the cluster does not know yet, because a node runs an earlier release.
 * Waiting for the query would stop all work during an upgrade.
 */
export const answerIfUnknown = <A>(
  query: Effect.Effect<A, RaftError>,
  answer: A
): Effect.Effect<A, RaftError> =>
  Effect.catchIf(
    query,
    ({ reason }) => specificOf(reason)._tag === "VersionNotActive",
    () => Effect.succeed(answer)
  )

/**
 * The maximum length of a part, in characters. By default, a command or a query may take 1 MiB. A character
 * takes up to three bytes, which leaves a quarter of that for the other fields.
 */
const maxPartLength = 256 * 1024

/** What the encoding of a list is assumed to add to each item. */
const itemOverhead = 16

/**
 * Splits a list into consecutive parts, each of which fits into a command or a query. `lengthOf` gives an
 * item's length in characters. An item that is too long even by itself gets a part of its own.
 */
export const splitIntoParts = <A>(
  items: ReadonlyArray<A>,
  lengthOf: (item: A) => number
): ReadonlyArray<ReadonlyArray<A>> => {
  const parts: Array<Array<A>> = []
  let lastPartLength = 0
  for (const item of items) {
    const itemLength = itemOverhead + lengthOf(item)
    if (parts.length === 0 || lastPartLength + itemLength > maxPartLength) {
      parts.push([])
      lastPartLength = 0
    }
    parts.at(-1)!.push(item)
    lastPartLength += itemLength
  }
  return parts
}

/** About 30,000 years. It stands in for an infinite duration. */
const maxMillis = 1e15

/**
 * Converts a duration to a finite, non-negative number of milliseconds, as the Schemas of commands require.
 */
export const toMillis = (duration: Duration.Duration): number =>
  Math.min(maxMillis, Math.max(0, Duration.toMillis(duration)))
