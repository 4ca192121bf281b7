/**
 * A _singleton_ of Effect's cluster is a task that must run on only one _runner_, or process, at a time. Here
 * each of three Raft nodes has a runner, and a partition cuts off the one that runs the singleton. The
 * cluster and its network are simulated, in virtual time.
 */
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
    // The Scope of the runners. They stop in an orderly way, so the cluster must advance the time meanwhile.
    const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
      Effect.ignore(cluster.drive(Scope.close(opened, Exit.void), { within: "1 minute" }))
    )

    // Start a runner on each node. The singleton records where it begins and ends.
    const events: Array<string> = []
    const note = (event: string) =>
      Effect.sync(() => {
        events.push(event)
      })
    for (const nodeId of cluster.nodeIds) {
      const singleton = Singleton.make(
        "task",
        Effect.acquireRelease(note(`${nodeId} begins`), () => note(`${nodeId} ends`))
      )
      const machine = Layer.effect(ClusterMachine, cluster.connect(nodeId))
      yield* Layer.buildWithScope(
        Layer.fresh(Layer.provide(singleton, VirtualRunner.layer(nodeId, machine))),
        scope
      )
    }

    // The singleton may move while the runners join, so the last event says where it has ended up.
    yield* cluster.advance("30 seconds")
    const [owner] = events.at(-1)!.split(" ")
    assert.strictEqual(events.at(-1), `${owner} begins`)

    // Cut off that node. Its runner can no longer renew its lock, and must stop before the lock expires.
    events.length = 0
    cluster.network.isolate(cluster.nodeIds.find((id) => id === owner)!)
    yield* cluster.until("another runner starts it", () => events.length >= 2, { within: "2 minutes" })
    assert.strictEqual(events[0], `${owner} ends`)
    assert.match(events[1]!, /begins$/)
    assert.notInclude(events[1]!, owner!)
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)
