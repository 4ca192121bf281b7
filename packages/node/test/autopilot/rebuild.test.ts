/**
 * A node that is rebuilt is a copy of the leader. Until it is a voter again it is no witness, and not ready.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { clusterTest, clusterTestOf } from "../../../../tests/support/ClusterTest.ts"
import * as Autopilot from "../../src/Autopilot.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** Whether the next application of a command, which is the leader's, gives a wrong result. */
let isDamaging = false

class Sum extends StateMachine.Service<Sum>()("test/Sum", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      apply: (sum) => {
        const state = sum + (isDamaging ? 1000 : 1)
        isDamaging = false
        return { state }
      }
    }
  }
}) {}

const config = {
  snapshotEveryEntries: 20,
  snapshotTrailingEntries: 5,
  consistencyCheckIntervalMillis: 600_000
}

if (includesSlow)
  describe.each([
    ["with", Autopilot.layer(RaftNode)],
    ["without", undefined]
  ])("%s the autopilot", (_, app) => {
    clusterTestOf(Sum)(
      "a copy of a damaged leader does not outvote the correct node, and writes still commit",
      { size: 3, isDeterministic: false, config, app },
      (cluster) =>
        Effect.gen(function* () {
          const leader = yield* cluster.awaitLeader()
          const [correct = "", emptied = ""] = cluster.nodeIds.filter((id) => id !== leader)
          yield* cluster.expectFailure("HistoryChanged", emptied)
          yield* cluster.advance("1 second")
          isDamaging = true
          yield* Effect.repeat(cluster.at(leader).Add(), { times: 59 })
          yield* Effect.andThen(cluster.wipe(emptied), cluster.start(emptied))
          yield* cluster.advance("15 seconds")

          assert.isUndefined(cluster.stopReason(correct))
          assert.strictEqual((yield* cluster.node(correct).status).health.state, "Diverged")
          const notReady = yield* cluster.drive(Effect.flip(cluster.node(correct).ready))
          assert.include(notReady.message, "no majority")
          yield* cluster.at(leader).Add()
          yield* cluster.advance("1 second")
          assert.deepStrictEqual([cluster.stateOf(correct), cluster.stateOf(leader)], [61, 1060])
        })
    )
  })

clusterTest("an emptied node is ready only when it is a voter again, and says why", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const nodeId = cluster.nodeIds.find((id) => id !== leader)!
    const whyNotReady = Effect.suspend(() =>
      cluster.drive(Effect.match(cluster.node(nodeId).ready, { onSuccess: () => "", onFailure: String }))
    )
    const health = Effect.suspend(() => Effect.map(cluster.node(nodeId).status, ({ health }) => health.state))
    yield* Effect.andThen(cluster.wipe(nodeId), cluster.start(nodeId))
    yield* cluster.advance("2 seconds")
    assert.strictEqual(yield* health, "WrongStore")
    assert.include(yield* whyNotReady, "not the one with which it became a voter")

    // The leader promotes with its next heartbeat.
    yield* cluster.drive(cluster.node(leader).changeMembership({ _tag: "Demote", nodeId, autoPromote: true }))
    assert.include(yield* whyNotReady, "has not made it a voter yet")
    assert.strictEqual(yield* health, "Joining")
    yield* cluster.advance("1 second")
    assert.deepStrictEqual([yield* health, yield* whyNotReady], ["Healthy", ""])

    yield* cluster.drive(cluster.node(leader).changeMembership({ _tag: "Demote", nodeId }))
    yield* cluster.advance("1 second")
    assert.deepStrictEqual(
      [yield* health, yield* whyNotReady],
      ["Healthy", ""],
      "a permanent learner is ready"
    )
  })
)
