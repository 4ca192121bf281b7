/**
 * Lets a subscription try the other nodes when one says that it lacks what the request needs (a miss). Nodes keep their
 * histories separately, so one that was restarted lacks changes that the others have.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"

/**
 * For the `subscribe` of a `StateMachine.Channel` with several `endpoints`: operators for the attempts of one subscription
 * that implement its option `isMiss`.
 *
 * @category functions
 * @since 0.1.0
 */
export const make = (endpoints: number, isMiss: ((item: Uint8Array) => boolean) | undefined) => {
  /** The last miss and the failed attempts since the first, until another item arrives. */
  let miss: Uint8Array | undefined
  let failures = 0
  return {
    /** Ends an attempt at a miss, with an error after which the subscription continues at the next node. */
    failOnMiss:
      <Retry>(retry: () => Retry) =>
      <E>(items: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E | Retry> =>
        isMiss === undefined
          ? items
          : items.pipe(
              Stream.takeWhile((item) => {
                miss = isMiss(item) ? item : undefined
                if (miss === undefined) failures = 0
                return miss === undefined
              }),
              Stream.onEnd(Effect.failSync(retry))
            ),
    /** Replaces the failure of an attempt by the miss, once each endpoint has had its turn. */
    orLastMiss: <E>(attempt: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E> =>
      Stream.catch(attempt, (error) =>
        miss !== undefined && ++failures >= endpoints ? Stream.succeed(miss) : Stream.fail(error)
      )
  }
}
