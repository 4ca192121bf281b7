/**
 * Turns live queries and query sets into `Stream`s for subscribers in the node's own process, such as a web
 * server. `LocalChannel` offers them as `follow` and `followSet`.
 *
 * One write can wake thousands of subscribers, and if they all ran at once, they would block the event loop
 * and delay the heartbeats. So each waits for a time slice (see `TimeSlice`) before it opens, takes an answer
 * or closes. What its consumer then does with the answer counts towards that slice.
 *
 * All streams fail when the node stops, or when it is _outdated_: too far behind, or too long without a
 * leader.
 */
import * as Array from "effect/Array"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { fromReason, type RaftError, ShuttingDown } from "../../../RaftError.ts"
import { invalidQuery, type LocalState, tryEager } from "../../machines/sessions/Channel.ts"
import type { Subscription } from "../../machines/model/Handler.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import type { Replica } from "../../machines/replica/Replica.ts"

/**
 * Tells one subscriber that it may have a new answer, or that its stream has failed. The queue holds at most
 * one wake-up, and drops further ones.
 */
type WakeUps = Queue.Queue<void, RaftError>

export const make = (node: RunningNode, replica: Replica): Pick<LocalState, "follow" | "followSet"> => {
  const subscribers = new Set<WakeUps>()
  /** Whether a fiber is running `watchNode`. */
  let isWatching = false

  /** Fails all current subscribers. The next one that registers starts a new `watchNode`. */
  const failAll = (error: RaftError) =>
    Effect.sync(() => {
      isWatching = false
      const cause = Cause.fail(error)
      for (const wakeUps of Array.fromIterable(subscribers)) Queue.failCauseUnsafe(wakeUps, cause)
    })

  /** Fails the subscribers when the node stops or becomes outdated. One fiber does this for all of them. */
  const watchNode = node.untilOutdated.pipe(
    Effect.catch(failAll),
    Effect.onInterrupt(() => failAll(fromReason(node.stopped() ?? new ShuttingDown())))
  )

  const register = (wakeUps: WakeUps) =>
    Effect.suspend(() => {
      const reason = node.stopped() ?? node.health.whyOutdated()
      if (reason !== undefined) return Effect.fail(fromReason(reason))
      subscribers.add(wakeUps)
      if (!isWatching) {
        isWatching = true
        node.runFork(watchNode)
      }
      return Effect.void
    })

  /**
   * Opens a subscription for as long as the Scope lasts, and returns the stream of its answers. The
   * subscription calls `wake` whenever it may have a new answer.
   */
  const open = Effect.fnUntraced(function* <Item>(subscribe: (wake: () => void) => Subscription<Item>) {
    yield* node.awaitSubscriberSlice
    const wakeUps: WakeUps = yield* Queue.dropping<void, RaftError>(1)
    const wake = () => void Queue.offerUnsafe(wakeUps, undefined)
    yield* Effect.acquireRelease(register(wakeUps), () => Effect.sync(() => subscribers.delete(wakeUps)))
    const subscription = yield* Effect.acquireRelease(
      Effect.try({ try: () => subscribe(wake), catch: invalidQuery }),
      ({ close }) => Effect.sync(close)
    )

    /** Succeeds with `undefined` if there is no new answer after all. */
    const takeAnswer = () => {
      const reason = node.stopped() ?? replica.checkRemoved()
      return reason === undefined
        ? tryEager(() => node.timeRead(subscription.next), invalidQuery)
        : Effect.fail(fromReason(reason))
    }

    // An answer is only taken when the consumer asks for it, so a slow consumer gets just the latest.
    //
    // The wake-up stays in the queue during the wait for a slice, so that further wake-ups in that time are
    // merged with it. `ensuring` makes a subscriber wait for a slice even if it fails or is interrupted,
    // because thousands may close at once.
    const pull: Effect.Effect<Array.NonEmptyArray<Item>, RaftError> = Queue.peek(wakeUps).pipe(
      Effect.ensuring(node.awaitSubscriberSlice),
      Effect.andThen(Queue.take(wakeUps)),
      Effect.flatMap(takeAnswer),
      Effect.flatMap((answer) => (answer === undefined ? pull : Effect.succeed(Array.of(answer))))
    )
    return Stream.fromPull(Effect.succeed(pull))
  })

  return {
    follow: (query, caller) =>
      Stream.unwrap(
        open((wake) => {
          // The first answer is held back until a read barrier has passed, which makes it linearizable.
          const afterBarrier = node.afterBarrier(replica)
          const liveQuery = replica.liveQueries().follow(query, caller, wake)
          return afterBarrier(liveQuery, wake)
        })
      ),
    followSet: ({ after, onOpen }, caller) =>
      Stream.unwrap(
        open((wake) => {
          const set = node.openQuerySet(replica)(after, caller, wake)
          onOpen(set.change)
          return set
        })
      )
  }
}
