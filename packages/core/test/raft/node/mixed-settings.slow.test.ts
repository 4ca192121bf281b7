/**
 * Nodes with different settings, as during a rolling upgrade. PreVote and CheckQuorum are settings of a node:
 * some nodes protect their leader, others vote immediately. When an isolated node returns, with any term, the
 * cluster continues within seconds with all nodes.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { sample } from "../../../../../tools/vitest/Scale.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

const within = "10 seconds"

/** A write succeeds, and all running nodes apply it. */
const continues = (cluster: JournalCluster, command: string) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader({ within })
    yield* cluster.at(leader).Append({ text: command })
    const last = cluster.appliedIndex(leader)
    yield* cluster.until(
      `all have ${command}`,
      () => cluster.nodeIds.every((nodeId) => !cluster.isUp(nodeId) || cluster.appliedIndex(nodeId) >= last),
      { within }
    )
  })

/** Isolates a node for long enough that it starts many elections. */
const isolateFor10Seconds = (cluster: JournalCluster, away: NodeId) =>
  Effect.gen(function* () {
    cluster.network.isolate(away)
    yield* cluster.advance("10 seconds")
    cluster.network.rejoin(away)
    yield* cluster.advance("2 seconds")
    yield* continues(cluster, `${away} is back`)
  })

const guards = { preVote: true, checkQuorum: true }

const older = [
  { preVote: false, checkQuorum: true },
  { preVote: true, checkQuorum: false },
  { preVote: false, checkQuorum: false }
]

for (const settings of sample(older)) {
  for (const unguarded of [["n1"], ["n1", "n2"]].map((names) => names.map((name) => NodeId.make(name)))) {
    const others = `${unguarded.join(" and ")} of n1 to n3 with ${JSON.stringify(settings)}`
    const configOf = (nodeId: NodeId) => (unguarded.includes(nodeId) ? settings : guards)
    clusterTest(
      `the cluster continues after each node was isolated (${others})`,
      { size: 3, configOf },
      (cluster) =>
        Effect.gen(function* () {
          for (const nodeId of cluster.nodeIds) yield* isolateFor10Seconds(cluster, nodeId)
          yield* isolateFor10Seconds(cluster, yield* cluster.awaitLeader({ within }))
          assert.strictEqual(cluster.leaders().length, 1)
        })
    )
  }

  const upgraded = new Set<NodeId>()
  clusterTest(
    `the cluster continues while its nodes are upgraded from ${JSON.stringify(settings)}, and back`,
    { size: 3, configOf: (nodeId) => (upgraded.has(nodeId) ? guards : settings) },
    (cluster) =>
      Effect.gen(function* () {
        upgraded.clear()
        for (const change of ["add", "delete"] as const) {
          for (const nodeId of cluster.nodeIds) {
            yield* cluster.awaitLeader({ within })
            upgraded[change](nodeId)
            yield* cluster.restart(nodeId)
            yield* continues(cluster, `${change} ${nodeId}`)
            yield* isolateFor10Seconds(cluster, nodeId)
          }
        }
      })
  )
}
