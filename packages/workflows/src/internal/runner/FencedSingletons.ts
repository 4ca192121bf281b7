/**
 * Stops a singleton whose process was suspended for longer than its lock lasts.
 *
 * Effect's runner notices a lost lock at its next renewal. After a pause, the singleton's own timers and
 * sockets are ready before that, so it would act beside its successor. Here its fibers check the lock before
 * each step.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as EntityId from "effect/cluster/EntityId"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { Scheduler } from "effect/Scheduler"
import { LocalRunner } from "../storage/LocalRunner.ts"

/** Runs `task` until `isAllowed` is false before a step of one of its fibers, and then interrupts it. */
const runWhile = Effect.fnUntraced(function* <E, R>(
  task: Effect.Effect<never, E, R>,
  isAllowed: () => boolean
) {
  const scheduler = yield* Scheduler
  const stopped = yield* Latch.make(false)
  const checking: Scheduler = {
    executionMode: scheduler.executionMode,
    makeDispatcher: () => scheduler.makeDispatcher(),
    // The fiber that opens the latch yields, and is interrupted before its next step. Finalizers then run as
    // usual.
    shouldYield: (fiber) => (!isAllowed() && stopped.openUnsafe()) || scheduler.shouldYield(fiber)
  }
  yield* Effect.raceFirst(stopped.await, Effect.provideService(task, Scheduler, checking))
})

export const layer: Layer.Layer<Sharding, never, Sharding | LocalRunner> = Layer.effect(
  Sharding,
  Effect.gen(function* () {
    const sharding = yield* Sharding
    const runner = yield* LocalRunner
    const clock = yield* Clock.Clock

    const registerSingleton: Sharding["Service"]["registerSingleton"] = (name, run, options) => {
      const shard = ShardId.toString(
        sharding.getShardId(EntityId.make(name), options?.shardGroup ?? "default")
      )
      const isHeld = () => runner.holds(shard, Monotonic.millisOf(clock))
      const fenced = Effect.gen(function* () {
        yield* runWhile(Effect.scoped(Effect.andThen(run, Effect.never)), isHeld)
        yield* Effect.logWarning(`The singleton ${name} was stopped, because its lock may have expired`)
        // Effect interrupts this fiber if the lock is lost. If no other runner took it, the next renewal
        // succeeds.
        while (!isHeld()) yield* Effect.sleep("100 millis")
      })
      return sharding.registerSingleton(name, Effect.forever(fenced), options)
    }
    return Sharding.of({ ...sharding, registerSingleton })
  })
)
