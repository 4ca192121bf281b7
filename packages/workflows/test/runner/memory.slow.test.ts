/**
 * `RaftRunner.layerMemory`, with which users test their workflows and entities. It starts a _runner_, a
 * process of Effect's cluster, on each node of a `RaftTest` cluster, and connects the runners in memory.
 *
 * The clusters have the nodes n1 to n3, and run in virtual time. `cluster.drive` runs an Effect and advances
 * the time until it has ended, and `cluster.app` returns the services of the application on one node.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Entity from "effect/cluster/Entity"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"

/**
 * An entity that answers with the id of the node on which it runs. Its requests are not persisted, so they
 * reach another runner only through a connection.
 */
const Locator = Entity.make("Host", [Rpc.make("Where", { success: Schema.String })])

const runnerWithLocators = Locator.toLayer(
  RaftNode.useSync(({ nodeId }) => ({ Where: () => Effect.succeed(nodeId) }))
).pipe(Layer.provideMerge(RaftRunner.layerMemory))

/** Enough ids of entities or workflows that each of the three runners gets some. */
const ids = Array.from({ length: 30 }, (_, id) => id)

/** Asks an entity for each of the `ids`, and returns the nodes that have answered, sorted. */
const findAnsweringNodes = Effect.gen(function* () {
  const client = yield* Locator.client
  const nodeIds = yield* Effect.forEach(ids, (id) => client(`${id}`).Where(), { concurrency: "unbounded" })
  return Array.from(new Set(nodeIds)).toSorted()
})

it.effect(
  "a runner reaches the live runners of its own cluster, as nodes are killed, restarted and stopped",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(ClusterMachine, { app: runnerWithLocators })
      const otherCluster = yield* RaftTest.make(ClusterMachine, { app: runnerWithLocators, seed: "2" })
      /** Gives the runners time to divide the entities anew, and then calls the entities from n1. */
      const reachedFromN1 = Effect.andThen(
        cluster.advance("5 seconds"),
        cluster.drive(Effect.provide(findAnsweringNodes, cluster.app("n1")))
      )

      // The runners of the other cluster have the same addresses. Killing one of them must make no
      // difference.
      yield* otherCluster.kill("n2")
      assert.deepEqual(yield* reachedFromN1, ["n1", "n2", "n3"])

      yield* cluster.kill("n2")
      assert.deepEqual(yield* reachedFromN1, ["n1", "n3"])
      yield* cluster.start("n2")
      assert.deepEqual(yield* reachedFromN1, ["n1", "n2", "n3"])
      yield* cluster.stop("n3")
      assert.deepEqual(yield* reachedFromN1, ["n1", "n2"])
    })
)

/** A workflow, for which each test provides its own implementation. */
const Wait = Workflow.make("Wait", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })

it.effect.each(["leader", "follower"])(
  "the workflows of a killed %s resume on other nodes within two seconds",
  (role) =>
    Effect.gen(function* () {
      // Each workflow records the node on which it was last started, and then never ends.
      const nodeByWorkflow = new Map<number, string>()
      const app = Wait.toLayer(({ id }) =>
        Effect.andThen(
          RaftNode.useSync(({ nodeId }) => nodeByWorkflow.set(id, nodeId)),
          Effect.never
        )
      ).pipe(Layer.provideMerge(RaftRunner.layerMemory))
      const cluster = yield* RaftTest.make(ClusterMachine, { app })
      const leader = yield* cluster.awaitLeader()
      const victim = role === "leader" ? leader : cluster.nodeIds.find((id) => id !== leader)!

      // Once the runners have divided the work, start the workflows. Some of them must run on the victim.
      yield* cluster.advance("5 seconds")
      const startAll = Effect.forEach(ids, (id) => Wait.execute({ id }, { discard: true }))
      yield* cluster.drive(Effect.provide(startAll, cluster.app(leader)))
      yield* cluster.until("all have started", () => nodeByWorkflow.size === ids.length)
      const victimHasWork = () => Array.from(nodeByWorkflow.values()).includes(victim)
      assert.isTrue(victimHasWork())

      // The others must not wait for the victim's locks to expire, which takes 35 seconds.
      yield* cluster.kill(victim)
      yield* cluster.until("all have moved", () => !victimHasWork(), { within: "2 seconds" })
    })
)

it.effect(
  "an idle cluster starts no traces, but a traced request gets spans for its storage commands",
  () => {
    const rootSpans: Array<string> = []
    const childSpans: Array<string> = []
    const tracer = Tracer.make({
      span: (options) => {
        if (options.parent._tag === "None") rootSpans.push(options.name)
        else childSpans.push(options.name)
        return new Tracer.NativeSpan(options)
      }
    })
    return Effect.gen(function* () {
      const app = Layer.provideMerge(
        Wait.toLayer(() => Effect.void),
        runnerWithLocators
      )
      const cluster = yield* RaftTest.make(ClusterMachine, { app })

      // In this time, the runners poll for messages and renew their locks several times.
      yield* cluster.advance("70 seconds")
      assert.deepEqual(Array.from(new Set(rootSpans)), [])

      const request = Effect.withSpan(Wait.execute({ id: 1 }, { discard: true }), "request")
      yield* cluster.drive(Effect.provide(request, cluster.app("n1")))
      assert.match(childSpans.join(), /SaveRequest/)
    }).pipe(Effect.withTracer(tracer))
  }
)
