/**
 * A node checks Raft's invariants on the results of its rules. If one is broken, the node must stop before
 * its disk or a peer learns of that result.
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. The test wraps
 * their rules to simulate a bug: a follower believes that its log is durable up to an index that the log does
 * not even have.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Transition from "../../../src/internal/raft/consensus/Transition.ts"
import { type ClusterOptions, clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { index } from "../../support/consensus/Harness.ts"

/** The log never gets this long. */
const missingIndex = index(1000)

let isBugEnabled = false

/** The real rules, except that an append of entries corrupts the durable index while `isBugEnabled`. */
const rulesWithBug: NonNullable<ClusterOptions["rules"]> = (state, event, context) => {
  const isAppend =
    event._tag === "Received" && event.message._tag === "AppendEntries" && event.message.blocks.length > 0
  if (!isBugEnabled || !isAppend) return Transition.apply(state, event, context)
  const durability = { ...state.durability, durableIndex: missingIndex }
  return Transition.apply({ ...state, durability }, event, context)
}

clusterTest(
  "a follower stops if a bug puts its durable index beyond its log, and neither writes nor acknowledges the append",
  { size: 3, rules: rulesWithBug },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.advance("1 second")
      const { commitIndex } = cluster.state(leader)
      const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)

      // Both followers hit the bug when the next command reaches them, and must stop for this reason.
      for (const nodeId of followers)
        yield* cluster.expectFailure(
          /InvariantBroken.*The durable index 1000 is after the last entry/,
          nodeId
        )
      isBugEnabled = true
      yield* Effect.forkChild(Effect.ignore(cluster.at(leader).Append({ text: "a" })))
      yield* cluster.until("both have stopped", () =>
        followers.every((nodeId) => cluster.stopReason(nodeId) !== undefined)
      )
      isBugEnabled = false

      // Neither has acknowledged the entry, or the leader would have committed it.
      assert.strictEqual(cluster.state(leader).commitIndex, commitIndex)

      // Neither has written it. The leader is killed first, so that it cannot send the entry again.
      yield* cluster.kill(leader)
      for (const nodeId of followers) {
        yield* cluster.restart(nodeId)
        assert.strictEqual(cluster.state(nodeId).log.lastIndex, commitIndex)
      }
    })
)
