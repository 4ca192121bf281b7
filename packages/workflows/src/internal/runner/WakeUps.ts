/**
 * Makes Effect's runner read the message storage as soon as there is something to read. On its own, the
 * runner reads when the sender of a message notifies it, and otherwise only every `entityMessagePollInterval`
 * (10 seconds). A workflow that sleeps would thus wake up to 10 seconds late.
 *
 * Four loops call `Sharding.pollStorage`, which requests a read: for new messages, for delayed requests that
 * have become due, after a failed read, and after a read that reached `maxDelayedRequests`.
 *
 * The first two loops watch queries of the state machine. If a watch fails, it is restarted a second later.
 * No message is lost meanwhile, because Effect's own polling continues.
 */
import { isNodeFault } from "@effect-raft/core/unstable"
import { Sharding } from "effect/cluster/Sharding"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "../../ClusterMachine.ts"
import { LocalRunner } from "../storage/LocalRunner.ts"

/**
 * How long to wait before requesting a read. Usually the runner reads during this time anyway, because the
 * sender of a message has notified it.
 */
const pollDelayMillis = 50

/** The wall clock may be changed during a sleep, so it is read again after at most this time. */
const maxSleepMillis = 60_000

/** Sleeps until the wall clock reaches `atMillis`, but no longer than `maxSleepMillis`. */
const sleepUntil = (atMillis: number): Effect.Effect<void> =>
  Effect.flatMap(Clock.currentTimeMillis, (nowMillis) =>
    Effect.sleep(Math.max(0, Math.min(atMillis - nowMillis, maxSleepMillis)))
  )

/** Runs the four loops in the background. In a process that never registers as a runner, they only wait. */
export const layer: Layer.Layer<never, never, Sharding | LocalRunner | ClusterMachine> = Layer.effectDiscard(
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const sharding = yield* Sharding
    const local = yield* LocalRunner

    /**
     * Requests a read when the runner's shards have a message that is newer than all that it has read.
     * `LastPosition` gives the log index at which their newest message became available.
     */
    const wakeForNew = (runner: string) =>
      cluster.LastPosition.changes({ runner }).pipe(
        Stream.runForEach((lastIndex) =>
          Effect.andThen(
            Effect.sleep(pollDelayMillis),
            Effect.suspend(() => (lastIndex > local.highestIndexRead ? sharding.pollStorage : Effect.void))
          )
        )
      )

    /** For the delayed requests that were due by this time, a read has already been requested. */
    let wokenUntilMillis = yield* Clock.currentTimeMillis
    /**
     * Sleeps until the next delayed request is due, requests a read, and repeats. The next delivery time can
     * change during the sleep, because a request is saved or because the runner takes over shards. Each
     * change replaces the sleep with a new one.
     */
    const wakeForDelayed = (runner: string) =>
      Effect.gen(function* () {
        const nowMillis = yield* Clock.currentTimeMillis
        // If the wall clock was set back, `wokenUntilMillis` is in the future, and would hide the requests
        // that become due before it.
        const afterMillis = Math.min(wokenUntilMillis, nowMillis)
        yield* cluster.NextDelivery.changes({ runner, afterMillis }).pipe(
          Stream.switchMap((dueMillis) => Stream.fromEffect(sleepUntil(dueMillis ?? Infinity))),
          Stream.runHead
        )
        wokenUntilMillis = yield* Clock.currentTimeMillis
        yield* sharding.pollStorage
      }).pipe(Effect.forever)

    /** The two loops above request only one read for each message. If a read fails, this one repeats it. */
    const wakeAfterFailedRead = local.readFailed.await.pipe(
      Effect.andThen(Effect.sleep("1 second")),
      Effect.andThen(local.readFailed.close),
      Effect.andThen(sharding.pollStorage),
      Effect.forever
    )

    /** A read that reached the limit on delayed requests may have left some unread that are already due. */
    const wakeAfterDelayedLimit = local.delayedLimitReached.await.pipe(
      Effect.andThen(Effect.sleep(pollDelayMillis)),
      Effect.andThen(local.delayedLimitReached.close),
      Effect.andThen(sharding.pollStorage),
      Effect.forever
    )
    yield* Effect.forkScoped(wakeAfterDelayedLimit)

    // The watches need `local.process`, which is set when the runner registers.
    yield* local.registered.await.pipe(
      Effect.andThen(
        Effect.suspend(() => {
          const runner = local.process!
          return Effect.all([wakeForNew(runner), wakeForDelayed(runner), wakeAfterFailedRead], {
            concurrency: "unbounded",
            discard: true
          })
        })
      ),
      // While there is no leader or the node is catching up, a watch fails every second. The node reports
      // those conditions itself, so they are not logged here.
      Effect.tapError((error) =>
        isNodeFault(error.reason)
          ? Effect.void
          : Effect.logWarning("Cannot watch for this runner's new messages", error)
      ),
      Effect.retry(Schedule.spaced("1 second")),
      Effect.forkScoped
    )
  })
)
