/**
 * Tests the warning of a node that was removed from its cluster while it was down (`peers/RemovalWarning`).
 *
 * Such a node never gets the entry that removed it. It only learns from its peers, when they connect, that
 * they do not count it as a member. It believes the leader or a majority, and warns unless a leader contacts
 * it soon. A node that is still a member must not warn.
 *
 * The nodes are real, and run on virtual time. n1 leads, n2 and n3 follow, and n4 waits to be added.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { NodeId } from "../../../src/Identity.ts"
import { type JournalCluster, onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const n4 = NodeId.make("n4")

/** Adds n4 as a learner, and gives it a moment to get the log. */
const addN4 = (cluster: JournalCluster) =>
  cluster
    .drive(cluster.node(n1).changeMembership({ _tag: "AddLearner", nodeId: n4, address: "memory:n4" }))
    .pipe(Effect.andThen(cluster.advance("200 millis")))

const removeWhileDown = Effect.fnUntraced(function* (cluster: JournalCluster, nodeId: NodeId) {
  yield* cluster.kill(nodeId)
  yield* cluster.drive(cluster.node(n1).changeMembership({ _tag: "Remove", nodeId }))
  // The leader keeps replicating to a removed node for a while. Wait until it has given up.
  yield* cluster.advance("5 seconds")
})

/** Declares a test that runs `scenario`, waits for 5 s, and then expects this number of warnings in all. */
const test = <E>(
  name: string,
  expected: { readonly warnings: number },
  scenario: (cluster: JournalCluster) => Effect.Effect<void, E>
) =>
  it.effect(name, () => {
    const logs = LogCapture.make()
    const body = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, spares: 1, seed: "1" })
      assert.strictEqual(yield* cluster.awaitLeader(), n1)
      yield* cluster.at(n1).Append({ text: "first" })
      yield* scenario(cluster)
      yield* cluster.advance("5 seconds")
      const warnings = logs.lines.filter((line) => line.includes("removed while it was away"))
      assert.lengthOf(warnings, expected.warnings)
    })
    return Effect.provide(onVirtualTime("1", body), logs.layer)
  })

test(
  "a removed voter warns only once, even if a peer connects again",
  { warnings: 1 },
  Effect.fnUntraced(function* (cluster) {
    yield* removeWhileDown(cluster, n3)
    yield* cluster.start(n3)
    yield* cluster.advance("3 seconds")
    yield* cluster.restart(n2)
  })
)

for (const { reachable, unreachable } of [
  { reachable: "the leader", unreachable: [n2, n3] },
  { reachable: "the followers", unreachable: [n1] }
])
  test(
    `a removed learner warns if it reaches only ${reachable}`,
    { warnings: 1 },
    Effect.fnUntraced(function* (cluster) {
      yield* addN4(cluster)
      yield* removeWhileDown(cluster, n4)
      for (const id of unreachable) cluster.network.cutBoth(n4, id)
      yield* cluster.start(n4)
    })
  )

test(
  "a removed learner that is added again right after its start does not warn, even if it then loses the leader",
  { warnings: 0 },
  Effect.fnUntraced(function* (cluster) {
    yield* addN4(cluster)
    yield* removeWhileDown(cluster, n4)
    yield* cluster.start(n4)
    // In this time, its peers tell n4 that it is not a member.
    yield* cluster.advance("100 millis")
    yield* addN4(cluster)
    cluster.network.isolate(n4)
  })
)

test(
  "a learner does not warn if the only voter that it reaches has missed its addition",
  { warnings: 0 },
  Effect.fnUntraced(function* (cluster) {
    yield* cluster.kill(n3)
    yield* addN4(cluster)
    yield* Effect.forEach([n1, n2], (id) => cluster.kill(id))
    yield* cluster.start(n3)
  })
)
