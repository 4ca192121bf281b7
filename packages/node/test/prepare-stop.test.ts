/** How long a node stays after SIGTERM. The matrix of planned operations shows why. */
import type { AnyNodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { expect } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { clusterTest } from "../../../tests/support/ClusterTest.ts"
import { prepareStop } from "../src/internal/Launch.ts"

const options = { size: 3, config: { electionTimeoutMillis: 500 } }

const millisOf = (cluster: AnyNodes<unknown>, effect: Effect.Effect<void>) =>
  Effect.map(cluster.drive(Effect.timed(effect)), ([took]) => Duration.toMillis(took))

clusterTest(
  "a follower stops at once, and a leader a fifth of an election timeout after its transfer",
  options,
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      expect(yield* millisOf(cluster, prepareStop(cluster.raftNode(follower), Effect.void))).toBe(0)
      expect(yield* millisOf(cluster, prepareStop(cluster.raftNode(leader), Effect.void))).toBe(100)
    })
)

clusterTest("a leader also stays if its autopilot has made the transfer", options, (cluster) =>
  Effect.gen(function* () {
    const node = cluster.raftNode(yield* cluster.awaitLeader())
    expect(yield* millisOf(cluster, prepareStop(node, Effect.ignore(node.transferLeadership())))).toBe(100)
  })
)

clusterTest("a leader whose peers are silent waits for at most an election timeout", options, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    cluster.network.isolate(leader)
    expect(yield* millisOf(cluster, prepareStop(cluster.raftNode(leader), Effect.void))).toBeLessThanOrEqual(
      500
    )
  })
)
