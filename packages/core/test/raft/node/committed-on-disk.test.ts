/** A restarted node applies the entries that it knows to be committed, before there is a leader. */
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
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId, "Lost")

      const [alone, ...others] = cluster.nodeIds as [NodeId, ...Array<NodeId>]
      yield* cluster.start(alone)
      yield* cluster.advance("10 millis")
      // The last write was made before its own entry was committed.
      const journal = cluster.stateOf(alone)
      assert.deepStrictEqual(journal, ["a", "b", "c"])
      assert.strictEqual(cluster.leaders().length, 0)

      for (const nodeId of others) yield* cluster.start(nodeId)
      assert.strictEqual(yield* cluster.at().Append({ text: "e" }), 4)
      assert.deepStrictEqual(yield* cluster.read((view) => view, alone), ["a", "b", "c", "d", "e"])
    })
)
