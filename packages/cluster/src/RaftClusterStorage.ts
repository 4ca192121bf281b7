/**
 * Runs Effect's cluster and durable workflows on a {@link ClusterMachine}, without a database.
 *
 * ```ts
 * const cluster = NodeClusterSocket.layer({
 *   storage: "byo",
 *   shardingConfig: { runnerAddress: Option.some(RunnerAddress.make("10.0.0.1", 7301)) }
 * }).pipe(Layer.provideMerge(RaftClusterStorage.layer), Layer.provideMerge(raft))
 *
 * const app = Layer.mergeAll(entities, workflows, RaftClusterStorage.layerWakeUps).pipe(
 *   Layer.provide(ClusterWorkflowEngine.layer),
 *   Layer.provideMerge(cluster)
 * )
 * ```
 *
 * `raft` is a layer of `NodeRaft` with the state machine. Each runner needs its own `runnerAddress`, at which the others reach it.
 */
import type { MessageStorage } from "effect/cluster/MessageStorage"
import type { RunnerStorage } from "effect/cluster/RunnerStorage"
import { Sharding } from "effect/cluster/Sharding"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "./ClusterMachine.ts"
import * as RaftMessageStorage from "./internal/storage/RaftMessageStorage.ts"
import * as RaftRunnerStorage from "./internal/storage/RaftRunnerStorage.ts"
import { LocalRunner } from "./internal/storage/LocalRunner.ts"

export {
  AlreadyAnswered,
  IdTaken,
  MessagesFull,
  MessageTooLarge,
  ShardLost
} from "./internal/machine/MessageError.ts"
export { AddressTaken } from "./internal/machine/Runners.ts"
export type { Options } from "./internal/storage/RaftMessageStorage.ts"

/**
 * The storage of a runner, or of a process that only sends.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerWith = (
  options: RaftMessageStorage.Options
): Layer.Layer<MessageStorage | RunnerStorage | LocalRunner, never, ClusterMachine> =>
  Layer.mergeAll(RaftMessageStorage.layerWith(options), RaftRunnerStorage.layer, LocalRunner.layer)

/**
 * Both storages of a runner.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<MessageStorage | RunnerStorage | LocalRunner, never, ClusterMachine> =
  layerWith({})

/** Usually the sender of a message tells the runner of it. This is the time for that. */
const noticeMillis = 50

/** The wall clock may be changed, so the time is looked at again after a minute. */
const maxSleepMillis = 60_000

const sleepUntil = (atMillis: number): Effect.Effect<void> =>
  Effect.flatMap(Clock.currentTimeMillis, (nowMillis) =>
    Effect.sleep(Math.max(0, Math.min(atMillis - nowMillis, maxSleepMillis)))
  )

/**
 * Tells the runner when a message has arrived, a delayed one is due or a read has failed. Without it, the runner looks every
 * `entityMessagePollInterval` (10 seconds), so workflows that sleep wake late.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerWakeUps: Layer.Layer<never, never, Sharding | LocalRunner | ClusterMachine> =
  Layer.effectDiscard(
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

      yield* local.registered.await.pipe(
        Effect.andThen(
          Effect.suspend(() =>
            Effect.all([wakeForNew(local.process!), wakeForDelayed(local.process!), readAgain], {
              concurrency: "unbounded",
              discard: true
            })
          )
        ),
        Effect.tapError((error) => Effect.logWarning("Cannot follow the new messages of this runner", error)),
        Effect.retry(Schedule.spaced("1 second")),
        Effect.forkScoped
      )
    })
  )
