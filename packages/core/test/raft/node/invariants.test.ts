/** A node whose rules break an invariant stops before its disk or a peer learns of the result. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Transition from "../../../src/internal/raft/consensus/Transition.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { index } from "../../support/consensus/Harness.ts"

let isBroken = false

clusterTest(
  "a follower that takes a missing entry for durable stops, and neither writes nor acknowledges the append",
  {
    size: 3,
    rules: (state, event, context) => {
      const isAppend =
        event._tag === "Received" && event.message._tag === "AppendEntries" && event.message.blocks.length > 0
      const durability = { ...state.durability, durableIndex: index(1000) }
      return Transition.apply(isBroken && isAppend ? { ...state, durability } : state, event, context)
    }
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.advance("1 second")
      const { commitIndex } = cluster.state(leader)
      const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
      for (const nodeId of followers)
        yield* cluster.expectFailure(
          /InvariantBroken.*The durable index 1000 is after the last entry/,
          nodeId
        )
      isBroken = true
      yield* Effect.forkChild(Effect.ignore(cluster.at(leader).Append({ text: "a" })))
      yield* cluster.until("both have stopped", () =>
        followers.every((nodeId) => cluster.stopReason(nodeId) !== undefined)
      )
      isBroken = false
      assert.strictEqual(cluster.state(leader).commitIndex, commitIndex)
      yield* cluster.kill(leader)
      for (const nodeId of followers) {
        yield* cluster.restart(nodeId)
        assert.strictEqual(cluster.state(nodeId).log.lastIndex, commitIndex)
      }
    })
)
