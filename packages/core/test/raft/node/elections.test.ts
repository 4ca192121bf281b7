/**
 * Elections with network faults: nodes that return with a high term, and links that work in one direction.
 */
import { storeOf } from "@effect-raft/scripted/Build"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { sample, scaled } from "../../../../../tools/vitest/Scale.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as TermModule from "../../../src/internal/raft/model/Term.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import type { ServiceCluster } from "@effect-raft/testing/internal/cluster/ServiceCluster"
import type { MemoryNetwork } from "@effect-raft/testing/internal/network/MemoryNetwork"
import {
  clusterTest,
  drainApplyCh,
  type JournalCluster,
  serviceClusterTest
} from "../../../../../tests/support/ClusterTest.ts"
import * as FakeNode from "../../support/FakeNode.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"

const othersThan = (cluster: JournalCluster, node: NodeId) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== node) as [NodeId, NodeId]

const terms = (cluster: JournalCluster) => cluster.nodeIds.map((nodeId) => cluster.state(nodeId).currentTerm)

/** Writes succeed, one each second, under one leader in one term. */
const staysStable = (cluster: JournalCluster, leader: NodeId, seconds: number) =>
  Effect.gen(function* () {
    const { currentTerm } = cluster.state(leader)
    for (let second = 0; second < seconds; second++) {
      yield* cluster.at(leader).Append({ text: `second ${second}` })
      yield* cluster.advance("1 second")
    }
    assert.strictEqual(cluster.leaders()[0], leader)
    assert.strictEqual(cluster.state(leader).currentTerm, currentTerm)
  })

clusterTest("a node that returns from a long partition does not depose the leader", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [away] = othersThan(cluster, leader)
    const before = terms(cluster)
    cluster.network.isolate(away)
    yield* staysStable(cluster, leader, 10)
    cluster.network.rejoin(away)
    yield* staysStable(cluster, leader, 3)
    assert.deepStrictEqual(terms(cluster), before)
    assert.strictEqual(cluster.applied(away).length, cluster.applied(leader).length)
  })
)

clusterTest("a very high term does not depose a healthy leader", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [gone, follower] = othersThan(cluster, leader)
    const before = terms(cluster)
    yield* cluster.stop(gone)
    const fake = yield* FakeNode.start(cluster, gone)
    const last = { lastLogIndex: LogIndex.plus(LogIndex.zero, 1e6), lastLogTerm: 999_999 as Term }
    for (const to of [leader, follower]) {
      fake.send(to, { _tag: "PreVote", term: 1_000_000 as Term, wallMillis: 0, ...last })
      fake.send(to, {
        _tag: "RequestVote",
        candidateStoreId: storeOf("n9"),
        term: 1_000_000 as Term,
        wallMillis: 0,
        ...last,
        leadershipTransfer: false
      })
    }
    yield* staysStable(cluster, leader, 2)
    assert.deepStrictEqual(terms(cluster), before)
    assert.deepStrictEqual(
      fake.received.filter(
        (message) => message._tag.endsWith("VoteReply") && "granted" in message && message.granted
      ),
      []
    )
  })
)

clusterTest("a node with a very high term rejoins, and the others make progress", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [away] = othersThan(cluster, leader)
    yield* cluster.at(leader).Append({ text: "before" })
    yield* cluster.stop(away)
    // As a node without PreVote might have left it behind.
    yield* Effect.scoped(
      Effect.flatMap(cluster.disk.storage.open(cluster.ownerOf(away)), (store) =>
        store.write({ hardState: { currentTerm: 1000 as Term, votedFor: null }, blocks: [] })
      )
    )
    yield* cluster.start(away)
    yield* cluster.advance("5 seconds")
    const now = yield* cluster.awaitLeader({ within: "1 second" })
    assert.strictEqual(yield* cluster.at(now).Append({ text: "after" }), 1)
    yield* cluster.until("it catches up", () =>
      cluster.nodeIds.every((nodeId) => cluster.applied(nodeId).length === cluster.applied(now).length)
    )
    assert.strictEqual(new Set(terms(cluster)).size, 1)
  })
)

clusterTest("a pre-vote changes neither term nor vote, and writes nothing", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [alone] = othersThan(cluster, leader)
    const owner = cluster.ownerOf(alone)
    const { currentTerm, votedFor } = cluster.state(alone)
    const writes = yield* cluster.disk.acknowledgedWrites(owner)
    cluster.network.isolate(alone)
    yield* cluster.until("it is a pre-candidate", () => cluster.state(alone).role._tag === "PreCandidate")
    yield* cluster.advance("10 seconds")
    assert.strictEqual(cluster.state(alone).role._tag, "PreCandidate")
    assert.strictEqual(cluster.state(alone).currentTerm, currentTerm)
    assert.strictEqual(cluster.state(alone).votedFor, votedFor)
    assert.strictEqual(yield* cluster.disk.acknowledgedWrites(owner), writes)
  })
)

clusterTest("a granted pre-vote is not counted as a vote", { size: 3, startDown: true }, (cluster) =>
  Effect.gen(function* () {
    const [candidate, other] = cluster.nodeIds as [NodeId, NodeId]
    yield* cluster.start(candidate)
    const fake = yield* FakeNode.start(cluster, other)
    const grant = () => {
      const { currentTerm } = cluster.state(candidate)
      for (const requestedTerm of [currentTerm, TermModule.next(currentTerm)]) {
        fake.send(candidate, { _tag: "PreVoteReply", term: currentTerm, requestedTerm, granted: true })
      }
    }
    yield* cluster.until("it is a candidate", () => {
      grant()
      return cluster.state(candidate).role._tag === "Candidate"
    })
    for (let i = 0; i < 20; i++) {
      grant()
      yield* cluster.advance("10 millis")
    }
    assert.notStrictEqual(cluster.state(candidate).role._tag, "Leader")
  })
)

const oneWayLinks: ReadonlyArray<{
  readonly what: string
  readonly cut: (network: MemoryNetwork, node: NodeId, others: ReadonlyArray<NodeId>) => void
}> = [
  {
    what: "can send and cannot receive",
    cut: (network, node, others) => others.forEach((other) => network.cut({ from: other, to: node }))
  },
  {
    what: "can receive and cannot send",
    cut: (network, node, others) => others.forEach((other) => network.cut({ from: node, to: other }))
  },
  {
    what: "reaches only one node",
    cut: (network, node, [first]) => network.cut({ from: node, to: first! })
  },
  {
    what: "receives from only one node",
    cut: (network, node, [first]) => network.cut({ from: first!, to: node })
  }
]

for (const { what, cut } of sample(oneWayLinks)) {
  for (const owner of ["leader", "follower"]) {
    clusterTest(`a ${owner} that ${what} causes no livelock and no growing terms`, { size: 3 }, (cluster) =>
      Effect.gen(function* () {
        const first = yield* cluster.awaitLeader()
        const faulty = owner === "leader" ? first : othersThan(cluster, first)[0]
        cut(cluster.network, faulty, othersThan(cluster, faulty))
        yield* cluster.advance("5 seconds")

        // The current leader remains leader.
        const leader = yield* cluster.awaitLeader({ within: "1 second" })
        const settled = Math.max(...terms(cluster))
        assert.isAtMost(settled, cluster.state(leader).currentTerm)
        assert.isAtMost(settled, 4)
        yield* staysStable(cluster, leader, 10)
        assert.isAtMost(Math.max(...terms(cluster)), settled)

        cluster.network.heal()
        yield* cluster.until("all catch up", () =>
          cluster.nodeIds.every((nodeId) => cluster.applied(nodeId).length === cluster.applied(leader).length)
        )
      })
    )
  }
}

for (const preVote of [true, false]) {
  for (let round = 1; round <= scaled(5); round++) {
    clusterTest(
      `a candidate with an old log${preVote ? "" : " and a higher term"} does not prevent an election (preVote: ${preVote}, ${round})`,
      { size: 3, config: { preVote } },
      (cluster) =>
        Effect.gen(function* () {
          const leader = yield* cluster.awaitLeader()
          const [stale, upToDate] = othersThan(cluster, leader)
          cluster.network.isolate(stale)
          yield* cluster.advance("10 seconds")
          const { currentTerm } = cluster.state(leader)
          assert.strictEqual(cluster.state(stale).currentTerm > currentTerm, !preVote)
          yield* cluster.at(leader).Append({ text: "x" })
          yield* cluster.until("it is everywhere else", () => cluster.applied(upToDate).length === 2)
          yield* cluster.kill(leader)
          cluster.network.rejoin(stale)
          yield* cluster.awaitLeader({ among: [upToDate], within: "4 seconds" })
          assert.strictEqual(yield* cluster.at(upToDate).Append({ text: "y" }), 1)
        })
    )
  }
}

clusterTest("clients of an isolated leader get an error after an election timeout", { size: 5 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    cluster.network.isolate(leader)
    // An election timeout (500 ms) without a quorum, detected at the next heartbeat (100 ms).
    const error = yield* cluster.drive(Effect.flip(cluster.methods(leader).Append({ text: "x" })), {
      within: "605 millis"
    })
    assert.strictEqual(error.reason._tag, "OutcomeUnknown")
    // Unlike a method, the node's own `propose` does not wait for the next leader.
    const next = yield* Effect.flip(
      cluster.local(leader).running.propose({ kind: "Command", payload: encodeText("y") })
    )
    assert.strictEqual(next._tag, "NotLeader")
  })
)

/** A cluster of five in which the test chooses the leader: the node that is started before the others. */
const electFirst = (cluster: ServiceCluster, first: NodeId, ...others: ReadonlyArray<NodeId>) =>
  Effect.gen(function* () {
    yield* Effect.forEach(cluster.nodeIds, (nodeId) => cluster.kill(nodeId))
    // Messages in transit are lost.
    yield* cluster.advance("50 millis")
    cluster.network.heal()
    yield* cluster.start(first)
    yield* cluster.until(
      `${first} is a pre-candidate`,
      () => cluster.state(first).role._tag === "PreCandidate"
    )
    yield* Effect.forEach(others, cluster.start)
    yield* cluster.until(`${first} leads`, () => cluster.state(first).role._tag === "Leader")
  })

for (const successor of ["n1", "n5"] as const) {
  serviceClusterTest(
    `figure 8: an entry of an old term is not committed by counting replicas (then ${successor} leads)`,
    {
      size: 5,
      startDown: true,
      notifyLost: false,
      app: drainApplyCh,
      // Slow enough to cut a link between two messages; one entry a message.
      network: {
        requestDelayMillis: [20, 20],
        replyDelayMillis: [20, 20],
        requestLoss: 0,
        replyLoss: 0,
        duplication: 0,
        heldRequests: 0,
        heldReplies: 0,
        holdTimeMillis: [0, 0],
        inOrder: true
      },
      config: { maxAppendBytes: 1 }
    },
    (cluster) =>
      Effect.gen(function* () {
        const [s1, s2, s3, s4, s5] = cluster.nodeIds as [NodeId, NodeId, NodeId, NodeId, NodeId]
        const lastIndex = (nodeId: NodeId) => cluster.state(nodeId).log.lastIndex
        const commands = (nodeId: NodeId) =>
          cluster.applied(nodeId).filter((entry) => entry.kind === "Command")

        // (a) S1 leads and gets its entry to S2 only.
        yield* electFirst(cluster, s1, s2, s3, s4, s5)
        yield* cluster.until("the no-op is everywhere", () =>
          cluster.nodeIds.every((nodeId) => cluster.state(nodeId).commitIndex === 1)
        )
        cluster.network.partition([[s1, s2]])
        const { index, term } = yield* cluster.local(s1).start(Uint8Array.of(1))
        yield* cluster.until("S2 has it", () => lastIndex(s2) === index)

        // (b) S5 is elected by S3 and S4, and has its own entry there, which reaches no other node.
        yield* electFirst(cluster, s5, s3, s4)
        cluster.network.isolate(s5)
        assert.strictEqual(lastIndex(s5), index)
        assert.isAbove(cluster.state(s5).log.lastTerm, term)

        // (c) S1 is elected again and brings its old entry to a majority.
        yield* electFirst(cluster, s1, s2, s3)
        const matchIndex = (nodeId: NodeId) => {
          const { role } = cluster.state(s1)
          return role._tag === "Leader" ? role.progress.get(nodeId)?.matchIndex : undefined
        }
        yield* cluster.until("S3 has it too", () => matchIndex(s3) === index)
        assert.isAtLeast(matchIndex(s2) ?? 0, index)
        cluster.network.cut({ from: s1, to: s3 })
        yield* cluster.advance("200 millis")
        for (const nodeId of [s1, s2, s3]) {
          assert.strictEqual(RaftLog.termAt(cluster.state(nodeId).log, index), term)
          assert.isBelow(cluster.state(nodeId).commitIndex, index)
        }

        if (successor === "n5") {
          // (d) S5 wins with S3 and S4, and overwrites it.
          yield* electFirst(cluster, s5, s3, s4)
          yield* cluster.until("S5 commits", () => cluster.state(s3).commitIndex > index)
          assert.deepStrictEqual(commands(s3), [])
        } else {
          // (e) S1's entry of its own term reaches a majority, and commits the old one with it.
          cluster.network.heal()
          yield* cluster.until("S1 commits", () => commands(s3).length === 1)
        }
        yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
          cluster.isUp(nodeId) ? Effect.void : cluster.start(nodeId)
        )
        cluster.network.heal()
        yield* cluster.until("all agree", () =>
          cluster.nodeIds.every(
            (nodeId) =>
              commands(nodeId).length === commands(s3).length && cluster.state(nodeId).commitIndex > index
          )
        )
      })
  )
}
