/**
 * Tests that a node makes a vote or an entry durable before it tells anybody of it (paper, section 5:
 * "servers respond to RPCs only after updating stable storage"), and what continues to work while a disk
 * hangs or after it has failed.
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. The election
 * timeout is 500 ms, and the heartbeat interval is 100 ms. The state machine is `Journal`, a list of texts,
 * whose `Append` returns the number of earlier commands. A call through `cluster.at` lets time pass until it
 * ends. One through `cluster.methods` does not, so a test forks it, or passes it to `cluster.drive`.
 */
import { storeIdOf } from "@effect-raft/scripted/Build"
import { assert, describe } from "@effect/vitest"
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

/** Makes the writes of these nodes wait until `releaseDisks`. */
const hangDisks = (cluster: JournalCluster, ...nodeIds: ReadonlyArray<NodeId>) =>
  Effect.forEach(nodeIds, (nodeId) => cluster.disk.hang(cluster.ownerOf(nodeId)), { discard: true })

const releaseDisks = (cluster: JournalCluster, ...nodeIds: ReadonlyArray<NodeId>) =>
  Effect.forEach(nodeIds, (nodeId) => cluster.disk.release(cluster.ownerOf(nodeId)), { discard: true })

/** Sends a command through a node, and returns the fiber of the call without letting time pass. */
const startAppend = (cluster: JournalCluster, nodeId: NodeId, text: string) =>
  Effect.forkChild(cluster.methods(nodeId).Append({ text }), { startImmediately: true })

const appliedCommands = (cluster: JournalCluster, nodeId: NodeId) =>
  cluster.applied(nodeId).filter(({ kind }) => kind === "Command")

const lastIndexOnDisk = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.map(cluster.disk.durable(cluster.ownerOf(nodeId)), ({ blocks }) => {
    const last = blocks[blocks.length - 1]
    return last === undefined ? LogIndex.zero : LogEntry.lastIndex(last)
  })

/** Waits until a cluster of three has a leader, and returns it with its two followers. */
const awaitRoles = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => ({
    leader,
    followers: cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
  }))

describe("a vote", () => {
  // The _fate_ of a crash says whether the unfinished write of the vote is lost, or still reaches the disk.
  for (const fate of ["Lost", "Kept"] satisfies ReadonlyArray<Fate>) {
    clusterTest(
      `a voter that crashes between granting a vote and its fsync does not vote twice (write ${fate})`,
      { size: 3, startDown: true },
      (cluster) =>
        Effect.gen(function* () {
          const [candidate, voter, other] = cluster.nodeIds as [NodeId, NodeId, NodeId]

          // `candidate` has a head start of more than an election timeout, so it campaigns before `voter`
          // does.
          yield* cluster.start(candidate)
          yield* cluster.advance("600 millis")
          yield* cluster.start(voter)
          yield* hangDisks(cluster, voter)
          yield* cluster.until("the vote is decided", () => cluster.state(voter).votedFor === candidate)
          const { currentTerm } = cluster.state(voter)

          // The vote is not durable, so it must not be sent.
          yield* cluster.advance("300 millis")
          assert.strictEqual(cluster.network.traffic({ from: voter, tag: "RequestVoteReply" }).messages, 0)
          assert.notStrictEqual(cluster.state(candidate).role._tag, "Leader")

          // The voter crashes, and restarts.
          yield* cluster.kill(candidate)
          yield* cluster.kill(voter, fate)
          yield* releaseDisks(cluster, voter)
          yield* cluster.start(voter)

          // The test impersonates the third node, and asks for a vote in the same term, with a longer log.
          // The store id is arbitrary.
          const fake = yield* FakeNode.start(cluster, other)
          fake.send(voter, {
            _tag: "RequestVote",
            candidateStoreId: storeIdOf("n9"),
            term: currentTerm,
            wallMillis: 0,
            lastLogIndex: LogIndex.plus(LogIndex.zero, 9),
            lastLogTerm: Term.zero,
            leadershipTransfer: false
          })
          yield* cluster.advance("10 millis")

          // If the first vote was lost, nobody has learned of it, so the voter may vote again. If it is on
          // disk, the voter must refuse.
          const replies = fake.received.filter((message) => message._tag === "RequestVoteReply")
          assert.deepStrictEqual(replies, [
            {
              _tag: "RequestVoteReply",
              candidateStoreId: storeIdOf("n9"),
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
        yield* hangDisks(cluster, candidate)
        // With this head start, it campaigns before `voter` does. The pre-vote needs no write.
        yield* cluster.advance("600 millis")
        yield* cluster.start(voter)
        yield* cluster.until("it is a candidate", () => cluster.state(candidate).role._tag === "Candidate")
        yield* cluster.advance("200 millis")
        assert.strictEqual(cluster.network.traffic({ tag: "RequestVote" }).messages, 0)

        yield* releaseDisks(cluster, candidate)
        yield* cluster.awaitLeader()
      })
  )
})

describe("a command", () => {
  clusterTest("a single node reports no success before the entry is durable", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const only = yield* cluster.awaitLeader()
      yield* hangDisks(cluster, only)
      const call = yield* startAppend(cluster, only, "x")
      yield* cluster.advance("2 seconds")
      assert.isUndefined(call.pollUnsafe())
      assert.deepStrictEqual(appliedCommands(cluster, only), [])

      yield* releaseDisks(cluster, only)
      assert.strictEqual(yield* cluster.drive(Fiber.join(call)), 0)
      assert.strictEqual(yield* lastIndexOnDisk(cluster, only), cluster.state(only).log.lastIndex)
    })
  )

  for (const leaderHangs of [true, false]) {
    const disks = leaderHangs ? "the leader's disk and a follower's" : "both followers' disks"
    clusterTest(`a command on three nodes does not succeed while ${disks} hang`, { size: 3 }, (cluster) =>
      Effect.gen(function* () {
        const { leader, followers } = yield* awaitRoles(cluster)
        yield* cluster.at(leader).Append({ text: "before" })
        const [stillHanging, releasedFirst] = leaderHangs ? [leader, followers[0]] : followers
        yield* hangDisks(cluster, stillHanging, releasedFirst)
        const call = yield* startAppend(cluster, leader, "x")
        yield* cluster.advance("400 millis")
        assert.isUndefined(call.pollUnsafe())

        // A second working disk makes a majority, so the command succeeds with its entry on exactly two
        // disks.
        yield* releaseDisks(cluster, releasedFirst)
        assert.strictEqual(yield* cluster.drive(Fiber.join(call), { within: "50 millis" }), 1)
        const indexesOnDisk = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
          lastIndexOnDisk(cluster, nodeId)
        )
        const { lastIndex } = cluster.state(leader).log
        assert.strictEqual(indexesOnDisk.filter((index) => index === lastIndex).length, 2)
        yield* releaseDisks(cluster, stillHanging)
      })
    )
  }

  clusterTest(
    "a leader sends entries while it writes them, and two durable followers are enough to commit",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, followers } = yield* awaitRoles(cluster)
        yield* hangDisks(cluster, leader)
        const call = cluster.methods(leader).Append({ text: "x" })
        assert.strictEqual(yield* cluster.drive(call, { within: "50 millis" }), 0)
        assert.isBelow(yield* lastIndexOnDisk(cluster, leader), cluster.state(leader).log.lastIndex)

        // The leader's copy is lost; the command is not.
        yield* cluster.kill(leader, "Lost")
        yield* cluster.awaitLeader({ among: followers })
        assert.deepStrictEqual(yield* cluster.read((journal) => journal, followers[0]), ["x"])
      })
  )
})

describe("a node with a faulty disk", () => {
  clusterTest("a follower answers heartbeats while its disk hangs", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* awaitRoles(cluster)
      const { currentTerm } = cluster.state(leader)
      const [slow, healthy] = followers
      yield* hangDisks(cluster, slow)
      yield* cluster.at(leader).Append({ text: "x" })
      yield* cluster.kill(healthy)

      // Only the slow follower is left to answer heartbeats. Without its answers, the leader would step down.
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(cluster.leaders(), [leader])
      assert.strictEqual(cluster.state(slow).currentTerm, currentTerm)
      assert.strictEqual(cluster.state(slow).role._tag, "Follower")

      // A command needs the slow follower's disk, so it waits until the hang ends.
      const call = yield* startAppend(cluster, leader, "y")
      yield* cluster.advance("100 millis")
      assert.isUndefined(call.pollUnsafe())
      yield* releaseDisks(cluster, slow)
      assert.strictEqual(yield* cluster.drive(Fiber.join(call), { within: "200 millis" }), 1)
    })
  )

  clusterTest("a leader sends heartbeats while its disk hangs", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* awaitRoles(cluster)
      yield* hangDisks(cluster, leader)
      yield* startAppend(cluster, leader, "x")
      yield* cluster.advance("20 millis")
      cluster.network.resetTraffic()
      yield* cluster.advance("400 millis")
      // In 400 ms, each of the two followers gets four heartbeats.
      assert.isAtLeast(cluster.network.traffic({ from: leader, tag: "AppendEntries" }).messages, 8)
      assert.deepStrictEqual(cluster.leaders(), [leader])
      yield* releaseDisks(cluster, leader)
    })
  )

  clusterTest("a follower whose disk failed stops, and the others continue", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* awaitRoles(cluster)
      yield* cluster.disk.failNextWrite(cluster.ownerOf(followers[0]))
      yield* cluster.at(leader).Append({ text: "x" })
      const failure = yield* cluster.drive(Effect.flip(cluster.node(followers[0]).failure))
      assert.strictEqual(specificOf(failure.reason)._tag, "StorageFailure")
      assert.strictEqual(yield* cluster.at(leader).Append({ text: "y" }), 1)

      // Only one write has failed, so after a restart the follower catches up.
      yield* cluster.restart(followers[0])
      yield* cluster.until("it catches up", () => appliedCommands(cluster, followers[0]).length === 2)
    })
  )
})
