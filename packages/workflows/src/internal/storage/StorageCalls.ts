/**
 * Calls of the state machine for Effect's stores and storages.
 */
import * as Cause from "effect/Cause"
import { PersistenceError } from "effect/cluster/ClusterError"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ParentSpan } from "effect/Tracer"

/** Heartbeats, lock renewals and polls belong to no request, and each would be a trace of its own. */
const withoutRootSpan = <A, E>(call: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.flatMap(Effect.serviceOption(ParentSpan), (parent) =>
    Option.isSome(parent) ? call : Effect.withTracerEnabled(call, false)
  )

/**
 * Ends a call after 5 seconds or `duration`, also in a region that cannot be interrupted. Until then it is
 * retried by its session, which applies a command once, and does not apply an abandoned one after a later
 * one.
 */
export const limited = <A, E>(
  call: Effect.Effect<A, E>,
  duration: Duration.Input = "5 seconds"
): Effect.Effect<A, E | Cause.TimeoutError> =>
  Effect.timeoutOrElse(Effect.interruptible(withoutRootSpan(call)), {
    duration,
    orElse: () =>
      Effect.fail(
        new Cause.TimeoutError(
          `No answer within ${Duration.format(Duration.fromInputUnsafe(duration))}: the nodes have no quorum, or are overloaded or unreachable. ` +
            "A client's endpoints must be the nodes' `clients` addresses"
        )
      )
  })

/** Runs a call with a time limit. It fails with `PersistenceError`, the error of the cluster's storages. */
export const call = <A, E>(
  effect: Effect.Effect<A, E>,
  duration?: Duration.Input
): Effect.Effect<A, PersistenceError> => PersistenceError.refail(limited(effect, duration))

/**
 * Commands and queries may take 1 MiB, if the nodes have the default. A character takes up to three bytes.
 */
const partLength = 256 * 1024

/** Divides a list into parts that fit into a command or a query each. An item that is too large is alone. */
export const partsOf = <A>(
  items: ReadonlyArray<A>,
  lengthOf: (item: A) => number
): ReadonlyArray<ReadonlyArray<A>> => {
  const parts: Array<Array<A>> = []
  let length = Infinity
  for (const item of items) {
    const itemLength = 16 + lengthOf(item)
    length += itemLength
    if (length > partLength) {
      parts.push([])
      length = itemLength
    }
    parts.at(-1)!.push(item)
  }
  return parts
}

/** About 30,000 years. The numbers of commands must be finite. */
const maxMillis = 1e15

export const toMillis = (duration: Duration.Duration): number =>
  Math.min(maxMillis, Math.max(0, Duration.toMillis(duration)))
