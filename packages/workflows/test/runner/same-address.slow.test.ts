/** Two processes that were started with one `runnerAddress` by mistake. */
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
import * as Logger from "effect/Logger"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/** Only the machine's methods: on a node, a second process would count as the restart of the first. */
const client = Layer.provide(Layer.effect(ClusterMachine, ClusterMachine), ClusterMachine.layerMemory)

it.effect.each([1, 2])(
  "the first process keeps the work, and the other one says why it waits, and takes over (weight %s)",
  (runnerShardWeight) => {
    const logged: Array<string> = []
    const logger = Logger.make(({ cause, message }) => {
      const causes = Array.isArray(message) ? message.filter(Cause.isCause) : []
      logged.push([cause, ...causes].map(Cause.pretty).join("\n"))
    })
    return Effect.gen(function* () {
      const machine = Layer.succeed(ClusterMachine, yield* ClusterMachine)
      const running: Array<string> = []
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
      const pass = (seconds: number) =>
        Effect.forEach(Array.from({ length: seconds }), () => TestClock.adjust("1 second"), { discard: true })
      const stop = Effect.fnUntraced(function* ({ scope }: { readonly scope: Scope.Closeable }) {
        const stopping = yield* Effect.forkChild(Scope.close(scope, Exit.void))
        yield* pass(30)
        yield* Fiber.join(stopping)
      })

      const one = yield* start("one", 1)
      yield* pass(10)
      assert.deepStrictEqual(running, ["one"])
      const two = yield* start("two", runnerShardWeight)
      for (let i = 0; i < 60; i++) {
        yield* pass(1)
        assert.deepStrictEqual(running, ["one"])
      }
      assert.match(
        logged.join("\n"),
        /Another process is registered as runner same:1.*Give each process its own runner address/
      )
      const [id, other] = yield* Effect.all([one.sharding.getSnowflake, two.sharding.getSnowflake])
      assert.notStrictEqual(Snowflake.machineId(id), Snowflake.machineId(other))
      yield* stop(one)
      assert.deepStrictEqual(running, ["two"])
      yield* stop(two)
      assert.deepStrictEqual(running, [])
    }).pipe(Effect.provide(Layer.merge(client, Logger.layer([logger]))))
  }
)
