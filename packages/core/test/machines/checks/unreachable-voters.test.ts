/**
 * Tests the start check of a learner that follows the leader, but cannot reach a majority of the voters.
 *
 * A new learner is ready only when a majority of the voters has the same state. To compare states, it asks
 * the leader to append a `Check` entry, after which all members exchange digests (hashes) of their states. As
 * long as that fails, the learner asks again, and must not flood the log. The test runs a test cluster in
 * virtual time.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { NodeId } from "../../../src/Identity.ts"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

/** The spare node, which the test adds as a learner. */
const n4 = NodeId.make("n4")

it.effect(
  "a learner that reaches only the leader backs off, warns once, and is ready soon after the repair",
  () => {
    const logs = LogCapture.make()
    const warnings = () => logs.lines.filter((line) => line.includes("a majority of the voters"))
    const test = Effect.gen(function* () {
      // No periodic comparison happens during the test.
      const config = { consistencyCheckIntervalMillis: 600_000 }
      const cluster = yield* TestCluster.make(Journal, { size: 3, spares: 1, seed: "1", config })
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "first" })

      // Add the learner, which is cut off from both followers.
      const followers = cluster.nodeIds.filter((id) => id !== leader && id !== n4)
      for (const id of followers) cluster.network.cutBoth(n4, id)
      yield* cluster.drive(
        cluster.node(leader).changeMembership({ _tag: "AddLearner", nodeId: n4, address: "memory:n4" })
      )
      const addedIndex = cluster.state(leader).commitIndex
      const health = () => cluster.local(n4).running.health.current().state

      // The learner warns only after 10 seconds, because at first the voters may still be connecting.
      yield* cluster.advance("3 seconds")
      assert.isEmpty(warnings())
      yield* cluster.advance("30 seconds")
      assert.strictEqual(health(), "Checking")
      // All new entries are `Check` entries. The pause between two doubles, so 33 seconds bring only a few.
      assert.isAtMost(cluster.state(leader).commitIndex - addedIndex, 6)
      assert.lengthOf(warnings(), 1)
      assert.include(warnings()[0], `cannot reach ${followers.join(", ")}.`)

      // After the repair, the learner does not wait for the end of its backoff.
      cluster.network.heal()
      yield* cluster.advance("2 seconds")
      assert.strictEqual(health(), "Healthy")
    })
    return Effect.provide(onVirtualTime("1", test), logs.layer)
  }
)
