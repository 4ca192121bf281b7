/**
 * Tests that nodes which start together elect a leader without waiting for an election timeout, and that
 * nodes which restart in a running cluster do not disturb it. The rules are in
 * `raft/consensus/FirstElection`.
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. Their state
 * machine is `Journal`, a list of texts. `cluster.kill(nodeId, "Lost")` simulates a power failure.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import { includesSlow, scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { RaftStorage } from "../../../src/internal/raft/ports/RaftStorage.ts"
import type { FaultyDisk } from "@effect-raft/testing/internal/disk/FaultyDisk"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

/** The election timeout is long, so that a leader that appears soon cannot be the result of a timeout. */
const config = { heartbeatIntervalMillis: 50, electionTimeoutMillis: 2_000 }

/**
 * How soon there must be a leader. Starting nodes campaign one after the other, a fraction of a heartbeat
 * interval apart. This is enough for that, an election and a first commit, but not for an election timeout.
 */
const within = "150 millis"

const followersOf = (cluster: JournalCluster, leader: NodeId) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader)

/** Asserts that no node has asked for a pre-vote or a vote since the last `resetTraffic`. */
const assertNoVoteRequests = (cluster: JournalCluster) => {
  assert.strictEqual(cluster.network.traffic({ tag: "PreVote" }).messages, 0)
  assert.strictEqual(cluster.network.traffic({ tag: "RequestVote" }).messages, 0)
}

describe("nodes that start together", () => {
  for (const size of [2, 3, 5]) {
    clusterTest(
      `${size} nodes that start together elect a leader within 150 ms`,
      { size, config },
      (cluster) => cluster.awaitLeader({ within })
    )

    clusterTest(
      `${size} nodes that were all killed elect a leader within 150 ms and have all committed commands`,
      { size, config },
      (cluster) =>
        Effect.gen(function* () {
          for (const command of ["a", "b", "c"]) yield* cluster.at().Append({ text: command })
          for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId, "Lost")
          for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
          const leader = yield* cluster.awaitLeader({ within })
          assert.deepStrictEqual(yield* cluster.read((journal) => journal, leader), ["a", "b", "c"])
        })
    )
  }

  if (includesSlow)
    it.effect("five busy nodes that restart at about the same time do not split the vote", () =>
      Effect.gen(function* () {
        // The delays stand for processes that are busy starting, and read their messages late.
        const network = { requestDelay: [1, 100], replyDelay: [1, 100], inOrder: true } as const
        const cluster = yield* RaftTest.make(Journal, { size: 5, network })
        yield* cluster.awaitLeader()
        for (let round = 0; round < scaled(60, 15); round++) {
          yield* cluster.advance(300)
          for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
          yield* cluster.advance(200)
          for (const nodeId of yield* Random.shuffle(cluster.nodeIds)) {
            yield* cluster.advance(yield* Random.nextIntBetween(0, 60))
            yield* cluster.start(nodeId)
          }
          // This cluster has the default election timeout of 500 ms, which a split vote would cost.
          yield* cluster.awaitLeader({ within: "490 millis" })
        }
      }).pipe(Random.withSeed(1))
    )

  clusterTest("a single node leads immediately after a restart", { size: 1, config }, (cluster) =>
    Effect.gen(function* () {
      const only = yield* cluster.awaitLeader({ within: "5 seconds" })
      for (const command of ["a", "b", "c"]) yield* cluster.at().Append({ text: command })
      yield* cluster.kill(only, "Lost")
      yield* cluster.start(only)
      yield* cluster.awaitLeader({ within: "10 millis" })
      assert.deepStrictEqual(yield* cluster.read((journal) => journal, only), ["a", "b", "c"])
    })
  )

  clusterTest(
    "three of five nodes that restart elect a leader within 150 ms, without waiting for the other two",
    { size: 5, config },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "a" })
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId, "Lost")
        // Three of the five nodes return.
        for (const nodeId of cluster.nodeIds.slice(2)) yield* cluster.start(nodeId)
        yield* cluster.awaitLeader({ within })
      })
  )

  clusterTest(
    "two of five nodes that restart request no votes early, because they are not a majority",
    { size: 5, config },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.at().Append({ text: "a" })
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId, "Lost")
        cluster.network.resetTraffic()
        // Two of the five nodes return.
        for (const nodeId of cluster.nodeIds.slice(3)) yield* cluster.start(nodeId)
        yield* cluster.advance("1 second")
        assertNoVoteRequests(cluster)
      })
  )

  /** Disks on which the node `fast` reads its snapshot at once, while every other node needs 80 ms. */
  const disksFastOnlyAt = (fast: string): FaultyDisk => {
    const disk = MemoryDisk.make()
    const open: RaftStorage["Service"]["open"] = (owner) =>
      Effect.map(disk.storage.open(owner), (store) => {
        const reader =
          owner.nodeId === fast ? store.snapshots.reader : Effect.delay(store.snapshots.reader, "80 millis")
        return { ...store, snapshots: { ...store.snapshots, reader } }
      })
    return { ...disk, storage: { open } }
  }

  // A starting node campaigns early only once it has loaded its snapshot.
  for (const fast of ["n1", "n2", "n3"]) {
    clusterTest(
      `after a restart of all nodes, ${fast} leads if it has read its snapshot first`,
      {
        size: 3,
        config: { ...config, snapshotEveryEntries: 2, snapshotTrailingEntries: 0 },
        disk: disksFastOnlyAt(fast)
      },
      (cluster) =>
        Effect.gen(function* () {
          for (const command of ["a", "b", "c", "d"]) yield* cluster.at().Append({ text: command })
          yield* cluster.advance("1 second")
          for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId, "Lost")
          // A start ends only when the node has read its snapshot, so the starts run side by side.
          for (const nodeId of cluster.nodeIds) yield* Effect.forkChild(cluster.start(nodeId))
          assert.strictEqual(yield* cluster.awaitLeader({ within }), fast)
        })
    )
  }
})

describe("nodes that restart in a running cluster", () => {
  clusterTest(
    "a node that restarts while the others run sends no vote requests",
    { size: 3, config },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { currentTerm } = cluster.state(leader)
        for (const nodeId of followersOf(cluster, leader)) {
          yield* cluster.kill(nodeId, "Lost")
          yield* cluster.advance("1 second")
          cluster.network.resetTraffic()
          yield* cluster.start(nodeId)
          yield* cluster.advance("3 seconds")
          assertNoVoteRequests(cluster)
          assert.strictEqual(cluster.state(leader).currentTerm, currentTerm)
        }
      })
  )

  clusterTest(
    "two followers that restart while their leader runs follow the same leader",
    { size: 3, config },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { currentTerm } = cluster.state(leader)
        const followers = followersOf(cluster, leader)
        for (const nodeId of followers) yield* cluster.kill(nodeId, "Lost")
        yield* cluster.advance("1 second")
        for (const nodeId of followers) yield* cluster.start(nodeId)
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(cluster.leaders(), [leader])
        assert.strictEqual(cluster.state(leader).currentTerm, currentTerm)
      })
  )
})
