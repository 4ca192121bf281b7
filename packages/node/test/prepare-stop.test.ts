/**
 * Tests how long `prepareStop` takes, which `NodeRaft.launch` runs after SIGTERM, before it stops the node.
 * The cluster is simulated, and the time is virtual.
 *
 * `prepareStop(node, drain)` runs `drain`, and then transfers the leadership. A former leader then _lingers_,
 * so that it can refuse the commands that followers still forward to it. If it were gone, their outcome would
 * be unknown. `planned-operations.slow.test.ts` tests that effect on the callers.
 */
import type { AnyNodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { expect } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { clusterTest } from "../../../tests/support/ClusterTest.ts"
import { prepareStop } from "../src/internal/Launch.ts"

const electionTimeoutMillis = 500
const lingerMillis = electionTimeoutMillis / 5
const options = { size: 3, config: { electionTimeoutMillis } }

/** Runs `effect` while the cluster's virtual time advances, and returns how long it has taken. */
const measureMillis = (cluster: AnyNodes<unknown>, effect: Effect.Effect<void>) =>
  Effect.map(cluster.drive(Effect.timed(effect)), ([duration]) => Duration.toMillis(duration))

clusterTest("a follower is ready to stop at once", options, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    const millis = yield* measureMillis(cluster, prepareStop(cluster.raftNode(follower), Effect.void))
    expect(millis).toBe(0)
  })
)

clusterTest("a leader lingers for a fifth of an election timeout after its transfer", options, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const millis = yield* measureMillis(cluster, prepareStop(cluster.raftNode(leader), Effect.void))
    expect(millis).toBe(lingerMillis)
  })
)

clusterTest("a leader also lingers if drain has already transferred the leadership", options, (cluster) =>
  Effect.gen(function* () {
    const node = cluster.raftNode(yield* cluster.awaitLeader())
    // In a real process, the autopilot may make this transfer as part of `drain`.
    const drain = Effect.ignore(node.transferLeadership())
    const millis = yield* measureMillis(cluster, prepareStop(node, drain))
    expect(millis).toBe(lingerMillis)
  })
)

clusterTest("a leader whose peers are silent waits for at most an election timeout", options, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    cluster.network.isolate(leader)
    const millis = yield* measureMillis(cluster, prepareStop(cluster.raftNode(leader), Effect.void))
    expect(millis).toBeLessThanOrEqual(electionTimeoutMillis)
  })
)
