/** A node that was removed while it was away logs that, and a member does not. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { NodeId } from "../../../src/Identity.ts"
import { type JournalCluster, virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

const [n1, n2, n3, n4] = [1, 2, 3, 4].map((n) => NodeId.make(`n${n}`)) as [NodeId, NodeId, NodeId, NodeId]

const add = (cluster: JournalCluster) =>
  cluster
    .drive(cluster.node(n1).changeMembership({ _tag: "AddLearner", nodeId: n4, address: "memory:n4" }))
    .pipe(Effect.andThen(cluster.advance("200 millis")))

const removeWhileDown = Effect.fnUntraced(function* (cluster: JournalCluster, nodeId: NodeId) {
  yield* cluster.kill(nodeId)
  yield* cluster.drive(cluster.node(n1).changeMembership({ _tag: "Remove", nodeId }))
  // The leader keeps replicating to a removed node for a while.
  yield* cluster.advance("5 seconds")
})

const test = <E>(name: string, warnings: number, run: (cluster: JournalCluster) => Effect.Effect<void, E>) =>
  it.effect(name, () => {
    const lines: Array<string> = []
    const body = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, spares: 1, seed: "1" })
      assert.strictEqual(yield* cluster.awaitLeader(), n1)
      yield* cluster.at(n1).Append({ text: "first" })
      yield* run(cluster)
      yield* cluster.advance("5 seconds")
      assert.lengthOf(
        lines.filter((line) => line.includes("removed while it was away")),
        warnings
      )
    })
    return Effect.provide(
      virtually("1", body),
      Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
    )
  })

test(
  "a removed voter warns once, although a peer connects again",
  1,
  Effect.fnUntraced(function* (cluster) {
    yield* removeWhileDown(cluster, n3)
    yield* cluster.start(n3)
    yield* cluster.advance("3 seconds")
    yield* cluster.restart(n2)
  })
)

for (const [reached, hidden] of [
  ["the leader", [n2, n3]],
  ["the followers", [n1]]
] as const)
  test(
    `a removed learner warns if it reaches only ${reached}`,
    1,
    Effect.fnUntraced(function* (cluster) {
      yield* add(cluster)
      yield* removeWhileDown(cluster, n4)
      for (const id of hidden) cluster.network.cutBoth(n4, id)
      yield* cluster.start(n4)
    })
  )

test(
  "a learner that is added again at once does not warn, even if it then loses the leader",
  0,
  Effect.fnUntraced(function* (cluster) {
    yield* add(cluster)
    yield* removeWhileDown(cluster, n4)
    yield* cluster.start(n4)
    yield* cluster.advance("100 millis")
    yield* add(cluster)
    cluster.network.isolate(n4)
  })
)

test(
  "a learner that reaches only a voter that has missed its addition does not warn",
  0,
  Effect.fnUntraced(function* (cluster) {
    yield* cluster.kill(n3)
    yield* add(cluster)
    yield* Effect.forEach([n1, n2], (id) => cluster.kill(id))
    yield* cluster.start(n3)
  })
)
