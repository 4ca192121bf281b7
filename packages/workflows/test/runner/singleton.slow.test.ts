/** A singleton of Effect's cluster, when its runner loses the majority of the Raft nodes. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Singleton from "effect/cluster/Singleton"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

it.effect("a runner that is cut off from the majority stops its singleton before another one starts it", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster.make(ClusterMachine, { size: 3, seed: "1" })
    // The runners leave in an orderly way, which takes time.
    const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
      Effect.ignore(cluster.drive(Scope.close(opened, Exit.void), { within: "1 minute" }))
    )
    const events: Array<string> = []
    const note = (event: string) => Effect.sync(() => void events.push(event))
    for (const nodeId of cluster.nodeIds) {
      const singleton = Singleton.make(
        "task",
        Effect.acquireRelease(note(`${nodeId} begins`), () => note(`${nodeId} ends`))
      )
      const methods = Layer.effect(ClusterMachine, cluster.connect(nodeId))
      yield* Layer.buildWithScope(
        Layer.fresh(Layer.provide(singleton, VirtualRunner.layer(nodeId, methods))),
        scope
      )
    }
    yield* cluster.advance("30 seconds")
    const [nodeId] = events.at(-1)!.split(" ")
    assert.strictEqual(events.at(-1), `${nodeId} begins`)

    events.length = 0
    cluster.network.isolate(cluster.nodeIds.find((id) => id === nodeId)!)
    yield* cluster.until("another runner starts it", () => events.length >= 2, { within: "2 minutes" })
    assert.strictEqual(events[0], `${nodeId} ends`)
    assert.match(events[1]!, /begins$/)
    assert.notInclude(events[1]!, nodeId!)
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
