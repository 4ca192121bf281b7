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
 * clock that the lock can't have expired yet.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as EntityId from "effect/cluster/EntityId"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { Scheduler } from "effect/Scheduler"
import type { Supervisor } from "effect/Supervisor"
import { LocalRunner } from "../storage/LocalRunner.ts"

/**
 * Runs `task` as long as `isAllowed` returns true, and then interrupts it and succeeds.
 *
 * The check is in a Scheduler, because a fiber calls its Scheduler's `shouldYield` before each step, and the
 * fibers that it forks inherit the Scheduler. A task that is only waiting takes no steps, so it is stopped
 * when it wakes.
 *
 * Each child fiber is interrupted at its own next step. Effect would interrupt it only after its parent's
 * finalizers, and a worker would keep acting meanwhile. Other forked fibers, as from `Effect.forkScoped`, end
 * with their Scope. They may belong to a shared service that the task has merely called.
 */
const runWhile = Effect.fnUntraced(function* <E, R>(
  task: Effect.Effect<never, E, R>,
  isAllowed: () => boolean
) {
  const scheduler = yield* Scheduler
  const stopped = yield* Latch.make(false)
  /** The task's fiber, its children, and theirs. Each is removed when it is interrupted here. */
  const fibersToStop = new WeakSet<Fiber.Fiber<unknown, unknown>>()

  const childTracker: Supervisor = {
    onStart: (fiber, parent) => {
      if (parent !== undefined && fibersToStop.has(parent)) fibersToStop.add(fiber)
    },
    onEnd: constVoid,
    onBlock: constVoid,
    onUnblock: constVoid
  }
  const checkingScheduler: Scheduler = {
    executionMode: scheduler.executionMode,
    makeDispatcher: () => scheduler.makeDispatcher(),
    shouldYield: (fiber) => {
      // Opening the latch ends the race below, which interrupts the task even if its own fiber is waiting.
      if (!isAllowed()) stopped.openUnsafe()
      if (!stopped.isOpen() || !fibersToStop.has(fiber)) return scheduler.shouldYield(fiber)
      // The fiber yields, so that it is interrupted before its next step. Its finalizers then run as usual.
      fibersToStop.delete(fiber)
      fiber.interruptUnsafe(fiber.id)
      return true
    }
  }
  const trackedTask = Effect.withFiber((fiber) => {
    fibersToStop.add(fiber)
    return task
  })
  const fencedTask = trackedTask.pipe(
    Effect.withSupervisor(childTracker),
    Effect.provideService(Scheduler, checkingScheduler)
  )
  // The task's interruption can end the race before the latch does.
  const wasFenced = (cause: Cause.Cause<E>) => stopped.isOpen() && Cause.hasInterruptsOnly(cause)
  yield* Effect.catchCauseIf(Effect.raceFirst(stopped.await, fencedTask), wasFenced, () => Effect.void)
})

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
