/**
 * Tests clusters whose nodes differ in the settings PreVote and CheckQuorum, as during a rolling upgrade.
 *
 * An isolated node without PreVote raises its term again and again. When it returns, some nodes protect their
 * leader from it, while others vote immediately. Whatever the mix, the cluster must accept writes again
 * within seconds, and every node must apply them.
 *
 * The three nodes are real, and run on virtual time with a simulated network.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { sample } from "../../../../../tools/vitest/Scale.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

/** The limit for each wait. */
const within = "10 seconds"

/** Checks that a write succeeds, and that all running nodes apply it. */
const expectProgress = (cluster: JournalCluster, command: string) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader({ within })
    yield* cluster.at(leader).Append({ text: command })
    const writtenIndex = cluster.appliedIndex(leader)
    yield* cluster.until(
      `all have ${command}`,
      () =>
        cluster.nodeIds.every(
          (nodeId) => !cluster.isUp(nodeId) || cluster.appliedIndex(nodeId) >= writtenIndex
        ),
      { within }
    )
  })

/** Isolates a node for many election timeouts, lets it return, and checks that the cluster works. */
const isolateAndRejoin = (cluster: JournalCluster, away: NodeId) =>
  Effect.gen(function* () {
    cluster.network.isolate(away)
    yield* cluster.advance("10 seconds")
    cluster.network.rejoin(away)
    yield* cluster.advance("2 seconds")
    yield* expectProgress(cluster, `${away} is back`)
  })

const bothSettings = { preVote: true, checkQuorum: true }

/** The other three combinations. A short run of the suite takes only a `sample` of them. */
const weakerSettings = [
  { preVote: false, checkQuorum: true },
  { preVote: true, checkQuorum: false },
  { preVote: false, checkQuorum: false }
]

for (const settings of sample(weakerSettings)) {
  // The weaker settings are those of a minority, and then those of a majority.
  for (const names of [["n1"], ["n1", "n2"]]) {
    const weakerNodes = names.map((name) => NodeId.make(name))
    const mix = `${weakerNodes.join(" and ")} of n1 to n3 with ${JSON.stringify(settings)}`
    const configOf = (nodeId: NodeId) => (weakerNodes.includes(nodeId) ? settings : bothSettings)
    clusterTest(
      `the cluster continues after each node was isolated (${mix})`,
      { size: 3, configOf },
      (cluster) =>
        Effect.gen(function* () {
          for (const nodeId of cluster.nodeIds) yield* isolateAndRejoin(cluster, nodeId)
          yield* isolateAndRejoin(cluster, yield* cluster.awaitLeader({ within }))
          assert.strictEqual(cluster.leaders().length, 1)
        })
    )
  }

  /** The nodes that get `bothSettings` at their next start. */
  const upgraded = new Set<NodeId>()
  clusterTest(
    `the cluster continues while its nodes are upgraded from ${JSON.stringify(settings)}, and back`,
    { size: 3, configOf: (nodeId) => (upgraded.has(nodeId) ? bothSettings : settings) },
    (cluster) =>
      Effect.gen(function* () {
        upgraded.clear()
        // The first pass adds each node to `upgraded`, and the second deletes each from it again.
        for (const change of ["add", "delete"] as const) {
          for (const nodeId of cluster.nodeIds) {
            yield* cluster.awaitLeader({ within })
            if (change === "add") upgraded.add(nodeId)
            else upgraded.delete(nodeId)
            yield* cluster.restart(nodeId)
            yield* expectProgress(cluster, `${change} ${nodeId}`)
            yield* isolateAndRejoin(cluster, nodeId)
          }
        }
      })
  )
}
