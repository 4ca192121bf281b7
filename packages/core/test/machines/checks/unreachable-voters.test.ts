/** The start check of a learner that follows the leader, but cannot reach a majority of the voters. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { NodeId } from "../../../src/Identity.ts"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

const n4 = NodeId.make("n4")

it.effect(
  "a learner that reaches only the leader backs off, warns once, and is ready soon after the repair",
  () => {
    const lines: Array<string> = []
    const warnings = () => lines.filter((line) => line.includes("a majority of the voters"))
    const test = Effect.gen(function* () {
      const config = { consistencyCheckIntervalMillis: 600_000 }
      const cluster = yield* TestCluster.make(Journal, { size: 3, spares: 1, seed: "1", config })
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "first" })
      const followers = cluster.nodeIds.filter((id) => id !== leader && id !== n4)
      for (const id of followers) cluster.network.cutBoth(n4, id)
      yield* cluster.drive(
        cluster.node(leader).changeMembership({ _tag: "AddLearner", nodeId: n4, address: "memory:n4" })
      )
      const addedIndex = cluster.state(leader).commitIndex
      const health = () => cluster.local(n4).running.health.current().state

      yield* cluster.advance("3 seconds")
      assert.isEmpty(warnings())
      yield* cluster.advance("30 seconds")
      assert.strictEqual(health(), "Checking")
      assert.isAtMost(cluster.state(leader).commitIndex - addedIndex, 6)
      assert.lengthOf(warnings(), 1)
      assert.include(warnings()[0], `cannot reach ${followers.join(", ")}.`)

      cluster.network.heal()
      yield* cluster.advance("2 seconds")
      assert.strictEqual(health(), "Healthy")
    })
    return Effect.provide(
      virtually("1", test),
      Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
    )
  }
)
