/**
 * Tests that the messages of a process outside the cluster cannot disturb it.
 *
 * The three nodes are real, and run on virtual time with a simulated network and disks. Their state machine
 * is a list of texts, to which `cluster.at().Append` adds one. The non-member does not run: the test forges
 * its messages, with `FaultyPeer.id` as their sender.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { storeIdOf } from "@effect-raft/scripted/Build"
import * as Metric from "effect/Metric"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import * as FaultyPeer from "@effect-raft/testing/internal/simulation/FaultyPeer"
import * as PeerMessage from "../../../src/internal/machines/model/PeerMessage.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"

clusterTest(
  "a process that is not a member cannot stop the cluster, even if all nodes restart",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.at().Append({ text: "before" })

      const hugeTerm = (Number.MAX_SAFE_INTEGER - 1) as Term.Term
      for (const nodeId of cluster.nodeIds) {
        // A node that adopted and stored this term would have almost no terms left for elections. The flag
        // `leadershipTransfer` makes a node consider the request although it has a leader.
        const voteRequest: RaftMessage = {
          _tag: "RequestVote",
          candidateStoreId: storeIdOf("n9"),
          term: hugeTerm,
          wallMillis: 0,
          lastLogIndex: LogIndex.plus(LogIndex.zero, 9),
          lastLogTerm: Term.zero,
          leadershipTransfer: true
        }
        // `inject` delivers a message as if it came from the given sender, here a non-member.
        cluster.network.inject(FaultyPeer.id, nodeId, voteRequest)

        // This message claims that the current term has a second leader.
        const heartbeat: RaftMessage = {
          _tag: "AppendEntries",
          term: cluster.state(nodeId).currentTerm,
          clockSkewSeconds: 0,
          prevLogIndex: LogIndex.zero,
          prevLogTerm: Term.zero,
          leaderCommit: LogIndex.zero,
          blocks: [],
          round: 0
        }
        cluster.network.inject(FaultyPeer.id, nodeId, heartbeat)
      }

      yield* cluster.advance("1 second")
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      yield* cluster.at().Append({ text: "after" })
      assert.deepStrictEqual(yield* cluster.read((journal) => journal), ["before", "after"])
    })
)

/**
 * The messages with digests that the nodes of the next test have sent. A _digest_ is a hash of a state, with
 * which nodes check that their states are equal.
 */
const stateDigests: Array<Extract<PeerMessage.PeerMessage, { readonly _tag: "StateDigest" }>> = []

clusterTest(
  "the state digest of a process that is not a member is not compared",
  {
    size: 3,
    observeNetwork: ({ message }) => {
      const sent = message._tag === "ApplicationMessage" ? PeerMessage.decode(message.payload) : undefined
      if (sent?._tag === "StateDigest") stateDigests.push(sent)
    }
  },
  (cluster) =>
    Effect.gen(function* () {
      const differenceCounters = Effect.map(Metric.snapshot, (series) =>
        series.filter(({ id }) => id === "raft_state_differences_total").map(({ state }) => state)
      )
      const before = yield* differenceCounters
      yield* cluster.at().Append({ text: "x" })
      // Each of the three nodes sends its digests to two peers.
      yield* cluster.until("the digests were sent", () => stateDigests.length >= 6)

      // A non-member sends every node a real message whose digests it has changed.
      const genuine = stateDigests.at(-1)!
      const wrongDigests = genuine.digests.map((each) => ({ ...each, digest: each.digest + 1 }))
      for (const nodeId of cluster.nodeIds)
        cluster.network.inject(FaultyPeer.id, nodeId, {
          _tag: "ApplicationMessage",
          term: cluster.state(nodeId).currentTerm,
          payload: PeerMessage.encode({ ...genuine, digests: wrongDigests })
        })
      yield* cluster.advance("100 millis")
      assert.deepStrictEqual(yield* differenceCounters, before)
    })
)
