/**
 * Runners, the processes of Effect's cluster, must serve their first call and stop without waiting for a
 * timer. Nobody advances the `TestClock` while a test's layers close, so such a wait would make a user's test
 * hang (docs/decisions/still-clock.md). Here too, a failure shows as a timeout.
 *
 * The three nodes are composed from layers, as a user would do it without `RaftTest`. Their transport and
 * storage are in memory.
 */
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { assert, it } from "@effect/vitest"
import { Effect, Exit, Layer, Logger, Schema, Scope } from "effect"
import { TestClock } from "effect/testing"
import { Activity, Workflow } from "effect/workflow"
import { ClusterMachine } from "../src/ClusterMachine.ts"
import * as RaftRunner from "../src/RaftRunner.ts"

const members = { n1: "n1", n2: "n2", n3: "n3" }
const inMemoryWithoutLogs = Layer.mergeAll(
  RaftTransport.layerMemory,
  RaftStorage.layerMemory,
  Logger.layer([])
)

/** Starts a Raft node. Its runner is started separately, because it needs a cluster that has a leader. */
const startNode = Effect.fnUntraced(function* (nodeId: string) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const services = yield* Layer.buildWithScope(ClusterMachine.layer({ nodeId, members }), scope)
  return {
    status: Effect.provide(
      RaftNode.use((node) => node.status),
      services
    ),
    startRunner: Effect.provide(Layer.buildWithScope(Layer.fresh(RaftRunner.layerMemory), scope), services),
    /** Stops the runner, and then the node. */
    stop: Scope.close(scope, Exit.void)
  }
})

for (const concurrency of [1, 3])
  it.effect.each(["first", "last"])(
    `three nodes with runners stop while the clock stands still (${concurrency} at a time, the leader %s)`,
    (leaderOrder) =>
      Effect.gen(function* () {
        const nodes = yield* Effect.forEach(Object.keys(members), startNode)
        yield* Effect.forEach(nodes, ({ startRunner }) => startRunner)
        // Let the runners take their shards, which they will have to release when they stop.
        yield* TestClock.adjust("2 seconds")
        assert.strictEqual((yield* nodes[0]!.status).role, "Leader")

        const inStopOrder = leaderOrder === "first" ? nodes : nodes.toReversed()
        yield* Effect.forEach(inStopOrder, ({ stop }) => stop, { concurrency })
      }).pipe(Effect.scoped, Effect.provide(inMemoryWithoutLogs)),
    60_000
  )

it.effect(
  "the runner of a single node executes its first workflow while the clock stands still",
  () => {
    const Count = Workflow.make("Count", { payload: {}, success: Schema.Int, idempotencyKey: () => "1" })
    const app = Count.toLayer(() =>
      Activity.make({ name: "count", success: Schema.Int, execute: Effect.succeed(7) })
    ).pipe(Layer.provideMerge(RaftRunner.layerMemory), Layer.provideMerge(ClusterMachine.layerMemory))
    return Effect.map(Effect.provide(Count.execute({}), app), (count) => assert.strictEqual(count, 7))
  },
  60_000
)
