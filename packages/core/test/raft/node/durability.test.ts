/**
 * Durable before visible (paper, section 5: "servers respond to RPCs only after updating stable storage"),
 * and what continues while a disk hangs.
 */
import { storeOf } from "@effect-raft/scripted/Build"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import type { Fate } from "@effect-raft/testing/internal/disk/FaultyDisk"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import * as FakeNode from "../../support/FakeNode.ts"
import { specificOf } from "../../../src/RaftError.ts"

const hang = (cluster: JournalCluster, ...nodeIds: ReadonlyArray<NodeId>) =>
  Effect.forEach(nodeIds, (nodeId) => cluster.disk.hang(cluster.ownerOf(nodeId)), { discard: true })

const release = (cluster: JournalCluster, ...nodeIds: ReadonlyArray<NodeId>) =>
  Effect.forEach(nodeIds, (nodeId) => cluster.disk.release(cluster.ownerOf(nodeId)), { discard: true })

const durableIndex = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.map(cluster.disk.durable(cluster.ownerOf(nodeId)), ({ blocks }) => {
    const last = blocks[blocks.length - 1]
    return last === undefined ? LogIndex.zero : LogEntry.lastIndex(last)
  })

const elect = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => ({
    leader,
    followers: cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
  }))

for (const fate of ["Lost", "Kept"] satisfies ReadonlyArray<Fate>) {
  clusterTest(
    `a voter that crashes between granting a vote and its fsync does not vote twice (write ${fate})`,
    { size: 3, startDown: true },
    (cluster) =>
      Effect.gen(function* () {
        const [candidate, voter, other] = cluster.nodeIds as [NodeId, NodeId, NodeId]
        yield* cluster.start(candidate)
        yield* cluster.advance("600 millis")
        yield* cluster.start(voter)
        yield* hang(cluster, voter)
        yield* cluster.until("the vote is decided", () => cluster.state(voter).votedFor === candidate)
        const { currentTerm } = cluster.state(voter)

        yield* cluster.advance("300 millis")
        assert.strictEqual(cluster.network.traffic({ from: voter, tag: "RequestVoteReply" }).messages, 0)
        assert.notStrictEqual(cluster.state(candidate).role._tag, "Leader")

        yield* cluster.kill(candidate)
        yield* cluster.kill(voter, fate)
        yield* release(cluster, voter)
        yield* cluster.start(voter)
        const fake = yield* FakeNode.start(cluster, other)
        fake.send(voter, {
          _tag: "RequestVote",
          candidateStoreId: storeOf("n9"),
          term: currentTerm,
          wallMillis: 0,
          lastLogIndex: LogIndex.plus(LogIndex.zero, 9),
          lastLogTerm: Term.zero,
          leadershipTransfer: false
        })
        yield* cluster.advance("10 millis")
        // A vote that was not sent and was lost may be given again; one that is on disk may not.
        const replies = fake.received.filter((message) => message._tag === "RequestVoteReply")
        assert.deepStrictEqual(replies, [
          {
            _tag: "RequestVoteReply",
            candidateStoreId: storeOf("n9"),
            voterStoreId: cluster.state(voter).storeId,
            term: currentTerm,
            granted: fate === "Lost"
          }
        ])
      })
  )
}

clusterTest(
  "a candidate sends no vote request before its own vote is durable",
  { size: 3, startDown: true },
  (cluster) =>
    Effect.gen(function* () {
      const [candidate, voter] = cluster.nodeIds as [NodeId, NodeId]
      yield* cluster.start(candidate)
      yield* hang(cluster, candidate)
      yield* cluster.advance("600 millis")
      yield* cluster.start(voter)
      yield* cluster.until("it is a candidate", () => cluster.state(candidate).role._tag === "Candidate")
      yield* cluster.advance("200 millis")
      assert.strictEqual(cluster.network.traffic({ tag: "RequestVote" }).messages, 0)
      yield* release(cluster, candidate)
      yield* cluster.awaitLeader()
    })
)

clusterTest("a single node reports no success before the entry is durable", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    const only = yield* cluster.awaitLeader()
    yield* hang(cluster, only)
    const call = yield* Effect.forkChild(cluster.methods(only).Append({ text: "x" }), {
      startImmediately: true
    })
    yield* cluster.advance("2 seconds")
    assert.isUndefined(call.pollUnsafe())
    assert.deepStrictEqual(
      cluster.applied(only).filter((entry) => entry.kind === "Command"),
      []
    )
    yield* release(cluster, only)
    assert.strictEqual(yield* cluster.drive(Fiber.join(call)), 0)
    assert.strictEqual(yield* durableIndex(cluster, only), cluster.state(only).log.lastIndex)
  })
)

for (const leaderHangs of [true, false]) {
  const disks = leaderHangs ? "the leader's disk and a follower's" : "both followers' disks"
  clusterTest(`three nodes report no success while ${disks} hang`, { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* elect(cluster)
      yield* cluster.at(leader).Append({ text: "before" })
      const [first, second] = leaderHangs ? [leader, followers[0]] : followers
      yield* hang(cluster, first, second)
      const call = yield* Effect.forkChild(cluster.methods(leader).Append({ text: "x" }), {
        startImmediately: true
      })
      yield* cluster.advance("400 millis")
      assert.isUndefined(call.pollUnsafe())

      yield* release(cluster, second)
      assert.strictEqual(yield* cluster.drive(Fiber.join(call), { within: "50 millis" }), 1)
      const durable = yield* Effect.forEach(cluster.nodeIds, (nodeId) => durableIndex(cluster, nodeId))
      const { lastIndex } = cluster.state(leader).log
      assert.strictEqual(durable.filter((index) => index === lastIndex).length, 2)
      yield* release(cluster, first)
    })
  )
}

clusterTest(
  "a leader sends entries while it writes them, and two durable followers are enough to commit",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* elect(cluster)
      yield* hang(cluster, leader)
      const call = cluster.methods(leader).Append({ text: "x" })
      assert.strictEqual(yield* cluster.drive(call, { within: "50 millis" }), 0)
      assert.isBelow(yield* durableIndex(cluster, leader), cluster.state(leader).log.lastIndex)

      // The leader's copy is lost; the command is not.
      yield* cluster.kill(leader, "Lost")
      yield* cluster.awaitLeader({ among: followers })
      assert.deepStrictEqual(yield* cluster.read((journal) => journal, followers[0]), ["x"])
    })
)

clusterTest("a follower answers heartbeats while its disk hangs", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { leader, followers } = yield* elect(cluster)
    const { currentTerm } = cluster.state(leader)
    const [slow, quick] = followers
    yield* hang(cluster, slow)
    yield* cluster.at(leader).Append({ text: "x" })
    yield* cluster.kill(quick)
    // Only the slow follower is left to answer the leader's heartbeats.
    yield* cluster.advance("3 seconds")
    assert.deepStrictEqual(cluster.leaders(), [leader])
    assert.strictEqual(cluster.state(slow).currentTerm, currentTerm)
    assert.strictEqual(cluster.state(slow).role._tag, "Follower")

    const call = yield* Effect.forkChild(cluster.methods(leader).Append({ text: "y" }), {
      startImmediately: true
    })
    yield* cluster.advance("100 millis")
    assert.isUndefined(call.pollUnsafe())
    yield* release(cluster, slow)
    assert.strictEqual(yield* cluster.drive(Fiber.join(call), { within: "200 millis" }), 1)
  })
)

clusterTest("a leader sends heartbeats while its disk hangs", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { leader } = yield* elect(cluster)
    yield* hang(cluster, leader)
    yield* Effect.forkChild(cluster.methods(leader).Append({ text: "x" }), { startImmediately: true })
    yield* cluster.advance("20 millis")
    cluster.network.resetTraffic()
    yield* cluster.advance("400 millis")
    assert.isAtLeast(cluster.network.traffic({ from: leader, tag: "AppendEntries" }).messages, 8)
    assert.deepStrictEqual(cluster.leaders(), [leader])
    yield* release(cluster, leader)
  })
)

clusterTest("a follower whose disk failed stops, and the others continue", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { leader, followers } = yield* elect(cluster)
    yield* cluster.disk.failNextWrite(cluster.ownerOf(followers[0]))
    yield* cluster.at(leader).Append({ text: "x" })
    const failure = yield* cluster.drive(Effect.flip(cluster.node(followers[0]).failure))
    assert.strictEqual(specificOf(failure.reason)._tag, "StorageFailure")
    assert.strictEqual(yield* cluster.at(leader).Append({ text: "y" }), 1)

    // On a disk that works again it catches up.
    yield* cluster.restart(followers[0])
    const commands = () => cluster.applied(followers[0]).filter(({ kind }) => kind === "Command")
    yield* cluster.until("it catches up", () => commands().length === 2)
  })
)
