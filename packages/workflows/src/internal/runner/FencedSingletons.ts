/**
 * Stops a singleton as soon as the lock on its shard may have expired. In Effect's cluster, a _singleton_ is
 * a task that should run in only one process at a time: in the runner that holds that lock.
 * `RaftClusterStorage` wraps Effect's `Sharding` in this layer.
 *
 * Effect notices a lost lock only when it next tries to renew it, which can be too late:
 *
 * 1. A runner's process is suspended for longer than its lock lasts.
 * 2. Another runner takes the lock, and starts the singleton.
 * 3. The first process resumes. Its singleton's timers and sockets are ready before the renewal is answered,
 *    so the singleton acts concurrently with its successor.
 *
 * To prevent step 3, we _fence_ the singleton: before each of their steps, its fibers check by the local
 * clock that the lock can't have expired yet (see `Fence.ts`).
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as EntityId from "effect/cluster/EntityId"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { LocalRunner } from "../storage/LocalRunner.ts"
import { runWhile } from "./Fence.ts"

/** Provides the same `Sharding`, except that `registerSingleton` fences the singletons. */
export const layer: Layer.Layer<Sharding, never, Sharding | LocalRunner> = Layer.effect(
  Sharding,
  Effect.gen(function* () {
    const sharding = yield* Sharding
    const runner = yield* LocalRunner
    const clock = yield* Clock.Clock

    const registerSingleton: Sharding["Service"]["registerSingleton"] = (name, run, options) => {
      // This must be the shard that Effect's own `registerSingleton` computes.
      const shard = ShardId.toString(
        sharding.getShardId(EntityId.make(name), options?.shardGroup ?? "default")
      )
      const isLockHeld = () => runner.holds(shard, Monotonic.millisOf(clock))
      // As in Effect, a singleton that has returned keeps its Scope open until it is stopped.
      const singleton = Effect.scoped(Effect.andThen(run, Effect.never))
      const runThenAwaitLock = Effect.gen(function* () {
        yield* runWhile(singleton, isLockHeld)
        yield* Effect.logWarning(`The singleton ${name} was stopped, because its lock may have expired`)
        // If the lock is really lost, Effect interrupts this fiber. But if no other runner has taken it, the
        // next renewal succeeds, and Effect believes that the singleton is still running. So we must restart
        // it.
        while (!isLockHeld()) yield* Effect.sleep("100 millis")
      })
      return sharding.registerSingleton(name, Effect.forever(runThenAwaitLock), options)
    }
    return Sharding.of({ ...sharding, registerSingleton })
  })
)
