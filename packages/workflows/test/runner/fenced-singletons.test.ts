/** Tests the fence alone. `singleton.slow.test.ts` tests a singleton in a cluster. */
import { expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { ShardId, Sharding } from "effect/cluster"
import { TestClock } from "effect/testing"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as FencedSingletons from "../../src/internal/runner/FencedSingletons.ts"
import { LocalRunner } from "../../src/internal/storage/LocalRunner.ts"

const shard = ShardId.make("default", 1)

/** A `Sharding` that starts each singleton at once, and never stops it. */
const sharding = Layer.mock(Sharding.Sharding, {
  getShardId: () => shard,
  hasShardId: () => true,
  registerSingleton: (_, run) => Effect.asVoid(Effect.forkScoped(run))
})
const services = Layer.merge(
  FencedSingletons.layer.pipe(Layer.provide(sharding), Layer.provideMerge(LocalRunner.layer)),
  LogCapture.make().layer
)

it.effect("a singleton's worker stops when the lock expires, without waiting for a slow finalizer", () =>
  Effect.gen(function* () {
    const events: Array<string> = []
    const note = (event: string) => Effect.sync(() => events.push(event))
    const singleton = Effect.gen(function* () {
      yield* Effect.addFinalizer(() => Effect.delay(note("closed"), "2 seconds"))
      yield* Effect.forkChild(Effect.forever(Effect.delay(note("work"), "1 second")))
    })
    const runner = yield* LocalRunner
    const renewLock = (atMillis: number) => runner.renewedMillis.set(ShardId.toString(shard), atMillis)
    runner.ttlMillis = 1500
    renewLock(0)

    yield* Sharding.Sharding.use(({ registerSingleton }) => registerSingleton("task", singleton))
    yield* TestClock.adjust("5 seconds")
    expect(events).toEqual(["work", "closed"])

    // The singleton starts again if the lock turns out not to be lost.
    renewLock(5000)
    yield* TestClock.adjust("5 seconds")
    expect(events).toEqual(["work", "closed", "work", "closed"])
  }).pipe(Effect.provide(services))
)

it.effect("the fence stops a worker inside a timeout, but not a finalizer inside a timeout", () =>
  Effect.gen(function* () {
    const events: Array<string> = []
    const note = (event: string) => Effect.sync(() => events.push(event))
    const work = Effect.forever(Effect.delay(note("work"), "1 second"))
    const close = Effect.delay(note("closed"), "2 seconds")
    const singleton = Effect.gen(function* () {
      yield* Effect.addFinalizer(() => Effect.timeoutOption(close, "1 minute"))
      yield* Effect.forkChild(Effect.timeoutOption(work, "1 minute"))
    })
    const runner = yield* LocalRunner
    runner.ttlMillis = 1500
    runner.renewedMillis.set(ShardId.toString(shard), 0)

    yield* Sharding.Sharding.use(({ registerSingleton }) => registerSingleton("task", singleton))
    yield* TestClock.adjust("5 seconds")
    expect(events).toEqual(["work", "closed"])
  }).pipe(Effect.provide(services))
)
