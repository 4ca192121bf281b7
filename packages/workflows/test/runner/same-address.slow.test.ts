/**
 * Two runners, processes of Effect's cluster, are started with the same `runnerAddress` by mistake. They must
 * not both do the work of that address. The test shows this with a _singleton_, a task that must run on only
 * one runner at a time. Both runners use one Raft node in memory, under `TestClock`.
 */
import { assert, it } from "@effect/vitest"
import { Sharding } from "effect/cluster/Sharding"
import * as Singleton from "effect/cluster/Singleton"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/**
 * Provides the state machine without its `RaftNode`, so that the runners act as clients. On a node, the
 * second runner would count as a restart of the first, and would take over at once.
 */
const machineWithoutNode = Layer.provide(
  Layer.effect(ClusterMachine, ClusterMachine),
  ClusterMachine.layerMemory
)

/** Advances the clock second by second, so that the runners' fibers get to run in between. */
const passSeconds = (seconds: number) =>
  Effect.forEach(Array.from({ length: seconds }), () => TestClock.adjust("1 second"), { discard: true })

/** Stops a runner in an orderly way, and advances the clock meanwhile. */
const stop = Effect.fnUntraced(function* ({ scope }: { readonly scope: Scope.Closeable }) {
  const stopping = yield* Effect.forkChild(Scope.close(scope, Exit.void))
  yield* passSeconds(30)
  yield* Fiber.join(stopping)
})

// The first runner has the shard weight 1. So the second one's configuration is either identical or
// different.
it.effect.each([1, 2])(
  "a second runner with the same address logs why it gets no work, and takes over when the first stops (weight %s)",
  (secondWeight) => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const machine = Layer.succeed(ClusterMachine, yield* ClusterMachine)
      /** The names of the runners on which the singleton is running now. */
      const running: Array<string> = []
      /** Starts a runner with the address "same:1". */
      const start = Effect.fnUntraced(function* (name: string, weight: number) {
        const singleton = Singleton.make(
          "task",
          Effect.acquireRelease(
            Effect.sync(() => running.push(name)),
            () => Effect.sync(() => running.splice(running.indexOf(name), 1))
          )
        )
        const scope = yield* Scope.make()
        const runner = VirtualRunner.layer("same", machine, { runnerShardWeight: weight })
        const context = yield* Layer.buildWithScope(Layer.fresh(Layer.provideMerge(singleton, runner)), scope)
        return { scope, sharding: Context.get(context, Sharding) }
      })

      const one = yield* start("one", 1)
      yield* passSeconds(10)
      assert.deepStrictEqual(running, ["one"])

      // The first runner keeps the singleton for a minute, which is longer than a lock lasts without renewal.
      const two = yield* start("two", secondWeight)
      for (let second = 0; second < 60; second++) {
        yield* passSeconds(1)
        assert.deepStrictEqual(running, ["one"])
      }
      assert.match(
        logs.entries.map(({ cause }) => Cause.pretty(cause)).join("\n"),
        /Another process is registered as runner same:1.*Give each process its own runner address/
      )

      // Both can send messages meanwhile. The ids of those (snowflakes) must not collide.
      const [idOfOne, idOfTwo] = yield* Effect.all([one.sharding.getSnowflake, two.sharding.getSnowflake])
      assert.notStrictEqual(Snowflake.machineId(idOfOne), Snowflake.machineId(idOfTwo))

      // The second runner takes over when the first has left.
      yield* stop(one)
      assert.deepStrictEqual(running, ["two"])
      yield* stop(two)
      assert.deepStrictEqual(running, [])
    }).pipe(Effect.provide(Layer.merge(machineWithoutNode, logs.layer)))
  }
)
