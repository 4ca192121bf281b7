/**
 * The subscribers of live queries in the node's own process. One write can wake thousands, so each waits for
 * a time slice before it opens, takes an answer or closes. What its consumer does with the answer counts
 * towards that slice.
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

type WakeUps = Queue.Queue<void, RaftError>

export const make = (node: RunningNode, replica: Replica): Pick<LocalState, "follow" | "followSet"> => {
  const subscribers = new Set<WakeUps>()
  let isWatching = false

  const failAll = (error: RaftError) =>
    Effect.sync(() => {
      isWatching = false
      const cause = Cause.fail(error)
      for (const wakeUps of Array.fromIterable(subscribers)) Queue.failCauseUnsafe(wakeUps, cause)
    })

  /** One fiber for all subscribers, which starts with the first. */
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

  const open = Effect.fnUntraced(function* <Item>(subscribe: (wake: () => void) => Subscription<Item>) {
    yield* node.awaitSubscriberSlice
    const wakeUps: WakeUps = yield* Queue.dropping<void, RaftError>(1)
    const wake = () => void Queue.offerUnsafe(wakeUps, undefined)
    yield* Effect.acquireRelease(register(wakeUps), () => Effect.sync(() => subscribers.delete(wakeUps)))
    const answers = yield* Effect.acquireRelease(
      Effect.try({ try: () => subscribe(wake), catch: invalidQuery }),
      ({ close }) => Effect.sync(close)
    )
    const takeAnswer = () => {
      const reason = node.stopped() ?? replica.checkRemoved()
      return reason === undefined
        ? tryEager(() => node.timeRead(answers.next), invalidQuery)
        : Effect.fail(fromReason(reason))
    }
    // An answer is taken when the consumer asks for it, so a slow one gets only the latest.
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
        open((wake) => node.afterBarrier(replica)(replica.liveQueries().follow(query, caller, wake), wake))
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
