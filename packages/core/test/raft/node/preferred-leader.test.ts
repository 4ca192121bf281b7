/**
 * Tests the option `preferredLeader`, which names a node or lists several, best first. A leader transfers its
 * leadership to a better node once that node has kept up for five election timeouts, which is 1 s here.
 *
 * The nodes are real, and run on virtual time with a simulated network. The test cluster checks Raft's safety
 * properties at each step.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

const n1 = NodeId.make("n1")
const n3 = NodeId.make("n3")
const config = { electionTimeoutMillis: 200, heartbeatIntervalMillis: 50 }
const preferringN3 = { size: 3, config, optionsOf: () => ({ preferredLeader: "n3" }) }

/**
 * Fails the test unless n3 becomes the leader. The limit is generous, because each transfer doubles the wait
 * for the next one.
 */
const untilN3Leads = (cluster: JournalCluster) =>
  cluster.until("n3 leads", () => cluster.leaders()[0] === n3, { within: "60 seconds" })

clusterTest(
  "the preferred leader leads again after each crash and each shutdown, over an unreliable network",
  { ...preferringN3, network: LinkFaults.unreliable },
  Effect.fnUntraced(function* (cluster) {
    for (const takeDown of [cluster.kill, cluster.stop]) {
      yield* untilN3Leads(cluster)
      yield* takeDown(n3)
      // The write gives n3 something to catch up with. It may fail on this network, which does not matter.
      yield* Effect.result(cluster.at(yield* cluster.awaitLeader()).Append({ text: "while it is down" }))
      yield* cluster.start(n3)
    }
    yield* untilN3Leads(cluster)
  })
)

clusterTest(
  "an explicit transfer away from the preferred leader is not undone until that node restarts",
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

/** A misconfiguration, with which the leadership could go round forever: each node prefers the next one. */
const nextInCircle: Record<string, string> = { n1: "n2", n2: "n3", n3: "n1" }

clusterTest(
  "members that prefer each other in a circle transfer the leadership only once",
  { size: 3, config, optionsOf: (nodeId) => ({ preferredLeader: nextInCircle[nodeId] }) },
  Effect.fnUntraced(function* (cluster) {
    const { currentTerm } = cluster.state(yield* cluster.awaitLeader())
    yield* cluster.advance("5 seconds")
    // Each transfer begins a new term.
    assert.strictEqual<number>(cluster.state(n1).currentTerm, currentTerm + 1)
  })
)

/**
 * A circle that is harder to notice. Each node ranks the next one first, and that node also ranks itself
 * above its predecessor. So the two nodes of every transfer agree that it is an improvement.
 */
const circularLists: Record<string, Array<string>> = {
  n1: ["n2", "n1", "n3"],
  n2: ["n3", "n2", "n1"],
  n3: ["n1", "n3", "n2"]
}

clusterTest(
  "members whose lists of preferred leaders form a circle transfer the leadership only once",
  { size: 3, config, optionsOf: (nodeId) => ({ preferredLeader: circularLists[nodeId] }) },
  Effect.fnUntraced(function* (cluster) {
    const { currentTerm } = cluster.state(yield* cluster.awaitLeader())
    yield* cluster.advance("5 seconds")
    // Each transfer begins a new term.
    assert.strictEqual<number>(cluster.state(n1).currentTerm, currentTerm + 1)
  })
)

clusterTest(
  "an explicit transfer from the worst node to the second best is not undone when the worst node restarts",
  { size: 3, config, optionsOf: () => ({ preferredLeader: ["n3", "n2", "n1"] }) },
  Effect.fnUntraced(function* (cluster) {
    yield* untilN3Leads(cluster)
    yield* cluster.drive(cluster.node(n3).transferLeadership({ to: n1 }))
    yield* cluster.drive(cluster.node(n1).transferLeadership({ to: "n2" }))
    yield* cluster.restart(n1)
    yield* cluster.advance("3 seconds")
    assert.deepStrictEqual(cluster.leaders(), ["n2"])
  })
)

clusterTest(
  "a preferred leader that reaches no majority causes only a few elections",
  { ...preferringN3, size: 5 },
  Effect.fnUntraced(function* (cluster) {
    yield* untilN3Leads(cluster)
    const { currentTerm } = cluster.state(n3)
    // n3 reaches only n1. So it can keep up while n1 leads, but cannot win an election.
    for (const other of ["n2", "n4", "n5"].map((id) => NodeId.make(id))) {
      cluster.network.cut({ from: n3, to: other })
      cluster.network.cut({ from: other, to: n3 })
    }
    yield* cluster.advance("5 seconds")
    // The 5 s are 25 election timeouts. The waits between the attempts keep the terms far below that.
    assert.isAtMost(cluster.state(n1).currentTerm, currentTerm + 7)
    yield* cluster.at(yield* cluster.awaitLeader()).Append({ text: "still available" })
  })
)
