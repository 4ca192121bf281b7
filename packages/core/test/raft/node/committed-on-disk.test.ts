/**
 * A node stores its commit index with each write to its log. So after a restart, it can apply the entries up
 * to that index before there is a leader.
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. Their state
 * machine is `Journal`, a list of texts, whose `Append` returns the number of earlier commands.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"

clusterTest(
  "a restarted node applies the entries that it knows to be committed, and the others when it has a leader",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      for (const command of ["a", "b", "c", "d"]) yield* cluster.at(leader).Append({ text: command })
      yield* cluster.advance("1 second")

      // The power fails everywhere, and only one node returns, which cannot elect a leader.
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId, "Lost")
      const [alone, ...others] = cluster.nodeIds as [NodeId, ...Array<NodeId>]
      yield* cluster.start(alone)
      yield* cluster.advance("10 millis")
      // The last write was that of "d", which was not committed yet. So the stored commit index ends at "c".
      const journal = cluster.stateOf(alone)
      assert.deepStrictEqual(journal, ["a", "b", "c"])
      assert.strictEqual(cluster.leaders().length, 0)

      // With the others back, there is a leader, from which the node learns that "d" is committed.
      for (const nodeId of others) yield* cluster.start(nodeId)
      assert.strictEqual(yield* cluster.at().Append({ text: "e" }), 4)
      assert.deepStrictEqual(yield* cluster.read((state) => state, alone), ["a", "b", "c", "d", "e"])
    })
)
