/** The preferred leader among complete nodes. The test cluster checks the safety properties at each step. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

const [n1, n3] = [NodeId.make("n1"), NodeId.make("n3")]
const config = { electionTimeoutMillis: 200, heartbeatIntervalMillis: 50 }
const preferringN3 = { size: 3, config, optionsOf: () => ({ preferredLeader: "n3" }) }

const untilN3Leads = (cluster: JournalCluster) =>
  cluster.until("n3 leads", () => cluster.leaders()[0] === n3, { within: "60 seconds" })

clusterTest(
  "the preferred leader leads again after each crash and each shutdown, over an unreliable network",
  { ...preferringN3, network: LinkFaults.unreliable },
  Effect.fnUntraced(function* (cluster) {
    for (const end of [cluster.kill, cluster.stop]) {
      yield* untilN3Leads(cluster)
      yield* end(n3)
      yield* Effect.result(cluster.at(yield* cluster.awaitLeader()).Append({ text: "while it is down" }))
      yield* cluster.start(n3)
    }
    yield* untilN3Leads(cluster)
  })
)

clusterTest(
  "an explicit transfer stands until the preferred leader restarts",
  preferringN3,
  Effect.fnUntraced(function* (cluster) {
    yield* untilN3Leads(cluster)
    yield* cluster.drive(cluster.node(n3).transferLeadership({ to: n1 }))
    yield* cluster.advance("3 seconds")
    assert.deepStrictEqual(cluster.leaders(), [n1])
    yield* cluster.restart(n3)
    yield* untilN3Leads(cluster)
  })
)

clusterTest(
  "members that prefer each other in a circle transfer the leadership once",
  { size: 3, config, optionsOf: (nodeId) => ({ preferredLeader: `n${(Number(nodeId[1]) % 3) + 1}` }) },
  Effect.fnUntraced(function* (cluster) {
    const { currentTerm } = cluster.state(yield* cluster.awaitLeader())
    yield* cluster.advance("5 seconds")
    assert.strictEqual<number>(cluster.state(n1).currentTerm, currentTerm + 1)
  })
)

const circle: Record<string, Array<string>> = {
  n1: ["n2", "n1", "n3"],
  n2: ["n3", "n2", "n1"],
  n3: ["n1", "n3", "n2"]
}

clusterTest(
  "three lists in which each transfer is a step up for its target transfer the leadership once",
  { size: 3, config, optionsOf: (nodeId) => ({ preferredLeader: circle[nodeId] }) },
  Effect.fnUntraced(function* (cluster) {
    const { currentTerm } = cluster.state(yield* cluster.awaitLeader())
    yield* cluster.advance("5 seconds")
    assert.strictEqual<number>(cluster.state(n1).currentTerm, currentTerm + 1)
  })
)

clusterTest(
  "an explicit transfer up the list stands, also when the previous leader restarts",
  { size: 3, config, optionsOf: () => ({ preferredLeader: ["n3", "n2", "n1"] }) },
  Effect.fnUntraced(function* (cluster) {
    yield* untilN3Leads(cluster)
    yield* cluster.drive(cluster.node(n3).transferLeadership({ to: n1 }))
    yield* cluster.drive(cluster.node(n1).transferLeadership({ to: "n2" }))
    yield* Effect.andThen(cluster.restart(n1), cluster.advance("3 seconds"))
    assert.deepStrictEqual(cluster.leaders(), ["n2"])
  })
)

clusterTest(
  "a preferred leader that reaches no majority causes only a few elections",
  { ...preferringN3, size: 5 },
  Effect.fnUntraced(function* (cluster) {
    yield* untilN3Leads(cluster)
    const { currentTerm } = cluster.state(n3)
    // It keeps up with n1, but cannot win an election.
    for (const other of ["n2", "n4", "n5"].map((id) => NodeId.make(id))) {
      cluster.network.cut({ from: n3, to: other })
      cluster.network.cut({ from: other, to: n3 })
    }
    yield* cluster.advance("5 seconds")
    assert.isAtMost(cluster.state(n1).currentTerm, currentTerm + 7)
    yield* cluster.at(yield* cluster.awaitLeader()).Append({ text: "still available" })
  })
)
