/**
 * Tests how a node reports that it is not up to date, or that its disk hangs: in its status, in its log, and
 * by ending its streams, so that subscribers don't rely on an old state. The nodes are real, but their
 * network, disks and clock are simulated.
 *
 * A node's _lag_ is the age of its applied state. Its streams end when the lag exceeds four election
 * timeouts, which is two seconds here. The streams in these tests are live queries (`changes`), and
 * `committed`, the stream of committed entries.
 *
 * The state machine is `Journal`, a list of texts, or `Bank`, which keeps a balance for each name.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { type AnyRaftError, specificOf } from "../../../src/RaftError.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { Bank } from "../../support/Bank.ts"
import { clusterTest, type JournalCluster, onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { includesSlow, scaled } from "../../../../../tools/vitest/Scale.ts"

/**
 * The leader sends no more entries to a follower that has four unacknowledged ones. So ten commands are
 * enough to leave a follower behind whose disk hangs, although it still gets heartbeats.
 */
const config = { electionTimeoutMillis: 500, maxInflightEntries: 4 }

const followerOf = (cluster: { readonly nodeIds: ReadonlyArray<NodeId> }, leader: NodeId) =>
  cluster.nodeIds.find((nodeId) => nodeId !== leader)!

const healthOf = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.map(cluster.node(nodeId).status, ({ health }) => health)

/** Reads a stream in a new fiber, which ends when the stream fails, and returns the tag of the reason. */
const forkUntilFailure = (stream: Stream.Stream<unknown, AnyRaftError>) =>
  Effect.forkChild(
    Effect.map(Effect.flip(Stream.runDrain(stream)), ({ reason }) => specificOf(reason)._tag),
    { startImmediately: true }
  )

describe("a follower that hears from the leader, but falls behind because its disk hangs", () => {
  it.effect("ends its live queries, and serves them again when it has caught up", () =>
    onVirtualTime(
      "changes",
      Effect.gen(function* () {
        const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "changes", config })
        const follower = followerOf(cluster, yield* cluster.awaitLeader())
        const bank = cluster.at(follower)
        const streamEnd = yield* forkUntilFailure(bank.Balance.changes({ of: "ann" }))
        yield* cluster.disk.hang(cluster.ownerOf(follower))
        for (let i = 0; i < 10; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
        yield* cluster.advance("3 seconds")
        assert.isDefined(streamEnd.pollUnsafe())
        assert.strictEqual(yield* Fiber.join(streamEnd), "Lagging")

        yield* cluster.disk.release(cluster.ownerOf(follower))
        yield* cluster.advance("1 second")
        const again = Stream.runCollect(Stream.take(bank.Balance.changes({ of: "ann" }), 1))
        assert.deepStrictEqual(yield* again, [10])
      })
    )
  )

  clusterTest(
    "ends its stream of committed entries with Lagging, and reports the age of its state",
    { size: 3, config },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = followerOf(cluster, leader)
        const node = cluster.node(follower)
        const streamEnd = yield* forkUntilFailure(node.committed({ from: LogIndex.zero }))
        yield* cluster.disk.hang(cluster.ownerOf(follower))
        for (let i = 0; i < 10; i++) yield* cluster.at(leader).Append({ text: `${i}` })
        yield* cluster.advance("5 seconds")
        assert.strictEqual((yield* node.status).leader, leader)
        assert.isAtLeast(cluster.local(follower).running.health.lagMillis(), 5_000)
        assert.strictEqual(yield* cluster.drive(Fiber.join(streamEnd)), "Lagging")
      })
  )

  clusterTest(
    "reports Lagging until it has stored the snapshot that it needs",
    { size: 3, config: { ...config, snapshotEveryEntries: 5, snapshotTrailingEntries: 0 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = followerOf(cluster, leader)

        // The follower misses several snapshots, and returns with a disk that hangs.
        yield* cluster.kill(follower)
        yield* cluster.advance("1 second")
        for (let i = 0; i < 20; i++) yield* cluster.at(leader).Append({ text: `${i}` })
        yield* cluster.start(follower)
        yield* cluster.disk.hang(cluster.ownerOf(follower))
        yield* cluster.advance("1 second")
        assert.strictEqual((yield* cluster.node(follower).status).leader, leader)
        // The lag is `null` because the node has not been up to date since its start.
        assert.deepInclude(yield* healthOf(cluster, follower), { state: "Lagging", lagMillis: null })

        yield* cluster.disk.release(cluster.ownerOf(follower))
        yield* cluster.advance("2 seconds")
        assert.deepInclude(yield* healthOf(cluster, follower), { state: "Healthy" })
      })
  )
})

describe("a node without a leader", () => {
  clusterTest(
    "an isolated leader ends its stream of committed entries with NoLeader, but not at once",
    { size: 3, config },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        // Get past the time that a node is given to catch up after its start.
        yield* cluster.advance("5 seconds")
        const streamEnd = yield* forkUntilFailure(cluster.node(leader).committed({ from: LogIndex.zero }))
        cluster.network.isolate(leader)
        yield* cluster.advance("1500 millis")
        assert.isUndefined(streamEnd.pollUnsafe(), "an election may take this long")
        assert.strictEqual(yield* cluster.drive(Fiber.join(streamEnd)), "NoLeader")
      })
  )
})

describe("slow and hanging disks", () => {
  clusterTest(
    "nodes that are always a little behind stay healthy, also during a change of the leader",
    { size: 3, config: { electionTimeoutMillis: 500, maxInflightEntries: 8 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const slow = followerOf(cluster, leader)
        yield* cluster.advance("200 millis")
        yield* cluster.disk.setWriteLatency(cluster.ownerOf(slow), 200)
        const streamEnds = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
          forkUntilFailure(cluster.node(nodeId).committed({ from: LogIndex.zero }))
        )

        // Each round writes a burst of commands, which the slow follower can't store as fast as they come.
        const roundsPerLeader = scaled(15)
        let maxLagMillis = 0
        for (let round = 0; round < 2 * roundsPerLeader; round++) {
          if (round === roundsPerLeader) yield* cluster.drive(cluster.node(leader).transferLeadership())
          for (let i = 0; i < 10; i++) {
            yield* cluster.at().Append({ text: "x" })
            yield* cluster.advance("5 millis")
          }
          for (const nodeId of cluster.nodeIds) {
            const { lagMillis, state } = yield* healthOf(cluster, nodeId)
            assert.strictEqual(state, "Healthy")
            maxLagMillis = Math.max(maxLagMillis, lagMillis!)
          }
          yield* cluster.advance("500 millis")
        }

        // There really was a lag, but no stream has ended.
        assert.isAbove(maxLagMillis, 0)
        for (const streamEnd of streamEnds) assert.isUndefined(streamEnd.pollUnsafe())
      })
  )

  it.effect(
    "a disk that hangs on a single write shows in the status, and its failure and recovery are each logged once",
    () => {
      const logs = LogCapture.make()
      return onVirtualTime(
        "disk",
        Effect.gen(function* () {
          const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "disk" })
          const follower = followerOf(cluster, yield* cluster.awaitLeader())
          const health = Effect.map(cluster.node(follower).status, ({ health }) => health)
          yield* cluster.advance("1 second")

          // One command is too little to leave the follower behind, so only the unfinished write shows the
          // fault.
          yield* cluster.disk.hang(cluster.ownerOf(follower))
          yield* cluster.client.Deposit({ to: "ann", amount: 1 })
          yield* cluster.advance("10 seconds")
          const hung = yield* health
          assert.strictEqual(hung.state, "DiskStalled")
          // The write has waited for those ten seconds, give or take 100 ms.
          assert.isAtLeast(hung.unflushedMillis, 9_900)
          assert.isBelow(
            hung.lagMillis!,
            config.electionTimeoutMillis,
            "entries are applied before their fsync"
          )

          // The disk works again, and takes 30 ms for a write.
          yield* cluster.disk.release(cluster.ownerOf(follower))
          yield* cluster.disk.setWriteLatency(cluster.ownerOf(follower), 30)
          yield* cluster.client.Deposit({ to: "ann", amount: 1 })
          yield* cluster.advance("1 second")
          assert.deepInclude(yield* health, { state: "Healthy", unflushedMillis: 0, fsyncMillis: 30 })

          const [unhealthy, healthy, ...others] = logs.lines.filter((line) => line.includes("healthy"))
          assert.match(unhealthy!, /unhealthy: a write has waited for fsync for \d+ ms \(applied index \d+/)
          assert.match(healthy!, /is healthy again/)
          assert.isEmpty(others)
        })
      ).pipe(Effect.provide(logs.layer))
    }
  )

  if (includesSlow)
    it.effect(
      "a restarted node that is slow to catch up logs that as information, and not as a warning",
      () => {
        const logs = LogCapture.make()
        return Effect.gen(function* () {
          const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "catch-up", config })
          const leader = yield* cluster.awaitLeader()
          const follower = followerOf(cluster, leader)
          // The follower misses 100 commands. It stores at most four of them in each write of 200 ms.
          yield* cluster.kill(follower)
          for (let i = 0; i < 100; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
          yield* cluster.start(follower)
          yield* cluster.disk.setWriteLatency(cluster.ownerOf(follower), 200)
          yield* cluster.advance("30 seconds")
          // It says first that it is not ready, and later that it is healthy.
          const infoLog = logs.linesAt("Info").join("\n")
          assert.match(infoLog, /^This node is not ready yet: it has not caught up[^]*is healthy/m)
          assert.isEmpty(logs.entries.filter(({ level }) => level !== "Info"))
        }).pipe(Effect.provide(logs.layer))
      }
    )
})
