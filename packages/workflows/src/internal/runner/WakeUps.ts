import { isNodeFault } from "@effect-raft/core/unstable"
import { Sharding } from "effect/cluster/Sharding"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "../../ClusterMachine.ts"
import { LocalRunner } from "../storage/LocalRunner.ts"

/** Usually the sender of a message tells the runner of it. This is the time for that. */
const noticeMillis = 50

/** The wall clock may be changed, so the time is looked at again after a minute. */
const maxSleepMillis = 60_000

const sleepUntil = (atMillis: number): Effect.Effect<void> =>
  Effect.flatMap(Clock.currentTimeMillis, (nowMillis) =>
    Effect.sleep(Math.max(0, Math.min(atMillis - nowMillis, maxSleepMillis)))
  )

/**
 * Tells the runner when a message has arrived, a delayed one is due or a read has failed. Without it, the
 * runner looks every `entityMessagePollInterval` (10 seconds), so workflows that sleep wake late.
 */
export const layer: Layer.Layer<never, never, Sharding | LocalRunner | ClusterMachine> = Layer.effectDiscard(
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const sharding = yield* Sharding
    const local = yield* LocalRunner

    const wakeForNew = (runner: string) =>
      cluster.LastPosition.changes({ runner }).pipe(
        Stream.runForEach((position) =>
          Effect.andThen(
            Effect.sleep(noticeMillis),
            Effect.suspend(() => (position > local.lastRead ? sharding.pollStorage : Effect.void))
          )
        )
      )

    /** Until when delayed messages were read. */
    let readMillis = yield* Clock.currentTimeMillis
    /** The next one can change at any time, also because the runner gets the shards of another one. */
    const wakeForDelayed = (runner: string) =>
      Effect.gen(function* () {
        const nowMillis = yield* Clock.currentTimeMillis
        // The wall clock may have been set back.
        const afterMillis = Math.min(readMillis, nowMillis)
        yield* cluster.NextDelivery.changes({ runner, afterMillis }).pipe(
          Stream.switchMap((next) => Stream.fromEffect(sleepUntil(next ?? Infinity))),
          Stream.runHead
        )
        readMillis = yield* Clock.currentTimeMillis
        yield* sharding.pollStorage
      }).pipe(Effect.forever)

    /** The messages of a read that has failed are not announced again. */
    const readAgain = local.readFailed.await.pipe(
      Effect.andThen(Effect.sleep("1 second")),
      Effect.andThen(local.readFailed.close),
      Effect.andThen(sharding.pollStorage),
      Effect.forever
    )

    const readTimersLeft = local.hasTimersLeft.await.pipe(
      Effect.andThen(Effect.sleep(noticeMillis)),
      Effect.andThen(local.hasTimersLeft.close),
      Effect.andThen(sharding.pollStorage),
      Effect.forever
    )
    yield* Effect.forkScoped(readTimersLeft)

    yield* local.registered.await.pipe(
      Effect.andThen(
        Effect.suspend(() =>
          Effect.all([wakeForNew(local.process!), wakeForDelayed(local.process!), readAgain], {
            concurrency: "unbounded",
            discard: true
          })
        )
      ),
      // It fails every second while there is no leader or the node catches up, which the node reports itself.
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
