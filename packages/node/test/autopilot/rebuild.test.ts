/**
 * Tests what a voter may do after it has come back with an empty disk, on clusters in virtual time. Such a
 * node is _rebuilt_: the autopilot or an operator makes it a learner, and it is promoted when it has caught
 * up.
 *
 * Its state is then a copy of the leader's, including any damage. So until it is a voter again, it must not
 * count towards a majority when the nodes compare their states, and it is not ready.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { clusterTest, clusterTestOf } from "../../../../tests/support/ClusterTest.ts"
import * as Autopilot from "../../src/Autopilot.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/**
 * Set this to make the next node that applies `Add` get a wrong result. The leader applies a command first.
 */
let damagesNextAdd = false

const wrongIncrement = 1000

/** A counter. `Add` adds 1, or `wrongIncrement` if the test damages it. */
class Sum extends StateMachine.Service<Sum>()("test/Sum", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      apply: (sum) => {
        const state = sum + (damagesNextAdd ? wrongIncrement : 1)
        damagesNextAdd = false
        return { state }
      }
    }
  }
}) {}

/** The number of commands before a node is emptied. It is enough for the leader to compact its log. */
const addCount = 60

const config = {
  // The emptied node must get the leader's snapshot. If it replayed the log, its state would be correct.
  snapshotEveryEntries: 20,
  snapshotTrailingEntries: 5,
  // No periodic comparison of the states may find the damage before the node is emptied.
  consistencyCheckIntervalMillis: 600_000
}

// A quick run, which leaves out the `.slow` files, leaves out these tests too.
if (includesSlow)
  describe.each([
    ["with", Autopilot.layer(RaftNode)],
    ["without", undefined]
  ])("%s the autopilot", (_, app) => {
    clusterTestOf(Sum)(
      "a damaged leader and an emptied node that copies it do not outvote the correct node, and writes commit",
      { size: 3, isDeterministic: false, config, app },
      (cluster) =>
        Effect.gen(function* () {
          const leader = yield* cluster.awaitLeader()
          const [correct = "", emptied = ""] = cluster.nodeIds.filter((id) => id !== leader)
          // The emptied node will stop, because it finds at its start that its state differs from a voter's.
          yield* cluster.expectFailure("HistoryChanged", emptied)
          yield* cluster.advance("1 second")

          // Damage the leader's state, and let the emptied node copy it.
          damagesNextAdd = true
          yield* Effect.repeat(cluster.at(leader).Add(), { times: addCount - 1 })
          yield* cluster.wipe(emptied)
          yield* cluster.start(emptied)
          yield* cluster.advance("15 seconds")

          // The correct node would stop if it were outvoted. It only reports that no state has a majority.
          assert.isUndefined(cluster.stopReason(correct))
          assert.strictEqual((yield* cluster.node(correct).status).health.state, "Diverged")
          const notReady = yield* cluster.drive(Effect.flip(cluster.node(correct).ready))
          assert.include(notReady.message, "no majority")

          // The leader and the correct node still commit a write, and each applies it to its own state.
          yield* cluster.at(leader).Add()
          yield* cluster.advance("1 second")
          assert.strictEqual(cluster.stateOf(correct), addCount + 1)
          assert.strictEqual(cluster.stateOf(leader), wrongIncrement + addCount)
        })
    )
  })

clusterTest(
  "an emptied voter says why it is not ready, until it has been promoted again",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const nodeId = cluster.nodeIds.find((id) => id !== leader)!
      /** The reason why the node is not ready, or "" if it is ready. */
      const whyNotReady = Effect.suspend(() =>
        cluster.drive(Effect.match(cluster.node(nodeId).ready, { onSuccess: () => "", onFailure: String }))
      )
      const health = Effect.suspend(() =>
        Effect.map(cluster.node(nodeId).status, ({ health }) => health.state)
      )

      // The node comes back empty. This cluster has no autopilot, so nothing rebuilds it.
      yield* cluster.wipe(nodeId)
      yield* cluster.start(nodeId)
      yield* cluster.advance("2 seconds")
      assert.strictEqual(yield* health, "WrongStore")
      assert.include(yield* whyNotReady, "not the one with which it became a voter")

      // An operator rebuilds it. It stays a learner only until the leader's next heartbeat.
      yield* cluster.drive(
        cluster.node(leader).changeMembership({ _tag: "Demote", nodeId, autoPromote: true })
      )
      assert.include(yield* whyNotReady, "has not made it a voter yet")
      assert.strictEqual(yield* health, "Joining")
      yield* cluster.advance("1 second")
      assert.deepStrictEqual([yield* health, yield* whyNotReady], ["Healthy", ""])

      // A learner is only held back while it awaits its promotion. Without `autoPromote`, it awaits none.
      yield* cluster.drive(cluster.node(leader).changeMembership({ _tag: "Demote", nodeId }))
      yield* cluster.advance("1 second")
      assert.deepStrictEqual(
        [yield* health, yield* whyNotReady],
        ["Healthy", ""],
        "a permanent learner is ready"
      )
    })
)
