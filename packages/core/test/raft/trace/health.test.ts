/** A node that is not up to date, or whose disk hangs, says so and ends its streams. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import { type AnyRaftError, specificOf } from "../../../src/RaftError.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { Backlog } from "../../../src/internal/raft/trace/Backlog.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { Bank } from "../../support/Bank.ts"
import { clusterTest, type JournalCluster, virtually } from "../../../../../tests/support/ClusterTest.ts"
import { includesSlow, scaled } from "../../../../../tools/vitest/Scale.ts"

/** The leader stops sending to a follower that has not acknowledged so many entries. */
const config = { electionTimeoutMillis: 500, maxInflightEntries: 4 }

const followerOf = (cluster: { readonly nodeIds: ReadonlyArray<NodeId> }, leader: NodeId) =>
  cluster.nodeIds.find((nodeId) => nodeId !== leader)!

const healthOf = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.map(cluster.node(nodeId).status, ({ health }) => health)

/** Reads a stream, and returns the reason of its failure. */
const endOf = (stream: Stream.Stream<unknown, AnyRaftError>) =>
  Effect.forkChild(
    Effect.map(Effect.flip(Stream.runDrain(stream)), ({ reason }) => specificOf(reason)._tag),
    { startImmediately: true }
  )

describe("a follower that hears the leader but no longer applies", () => {
  it.effect("ends its live queries, and serves them again when it has caught up", () =>
    virtually(
      "changes",
      Effect.gen(function* () {
        const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "changes", config })
        const follower = followerOf(cluster, yield* cluster.awaitLeader())
        const bank = cluster.at(follower)
        const end = yield* endOf(bank.Balance.changes({ of: "ann" }))
        yield* cluster.disk.hang(cluster.ownerOf(follower))
        for (let i = 0; i < 10; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
        yield* cluster.advance("3 seconds")
        assert.isDefined(end.pollUnsafe())
        assert.strictEqual(yield* Fiber.join(end), "Lagging")

        yield* cluster.disk.release(cluster.ownerOf(follower))
        yield* cluster.advance("1 second")
        const again = Stream.runCollect(Stream.take(bank.Balance.changes({ of: "ann" }), 1))
        assert.deepStrictEqual(yield* again, [10])
      })
    )
  )

  clusterTest("ends committed, and reports the age of its state", { size: 3, config }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = followerOf(cluster, leader)
      const node = cluster.node(follower)
      const end = yield* endOf(node.committed({ from: LogIndex.zero }))
      yield* cluster.disk.hang(cluster.ownerOf(follower))
      for (let i = 0; i < 10; i++) yield* cluster.at(leader).Append({ text: `${i}` })
      yield* cluster.advance("5 seconds")
      assert.strictEqual((yield* node.status).leader, leader)
      assert.isAtLeast(cluster.local(follower).running.health.lagMillis(), 5_000)
      assert.strictEqual(yield* cluster.drive(Fiber.join(end)), "Lagging")
    })
  )

  clusterTest(
    "is lagging while it receives a snapshot",
    { size: 3, config: { ...config, snapshotEveryEntries: 5, snapshotTrailingEntries: 0 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = followerOf(cluster, leader)
        yield* cluster.kill(follower)
        yield* cluster.advance("1 second")
        for (let i = 0; i < 20; i++) yield* cluster.at(leader).Append({ text: `${i}` })
        yield* cluster.start(follower)
        yield* cluster.disk.hang(cluster.ownerOf(follower))
        yield* cluster.advance("1 second")
        assert.strictEqual((yield* cluster.node(follower).status).leader, leader)
        assert.deepInclude(yield* healthOf(cluster, follower), { state: "Lagging", lagMillis: null })
        yield* cluster.disk.release(cluster.ownerOf(follower))
        yield* cluster.advance("2 seconds")
        assert.deepInclude(yield* healthOf(cluster, follower), { state: "Healthy" })
      })
  )
})

clusterTest("a node without contact with a leader ends committed", { size: 3, config }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.advance("5 seconds")
    const end = yield* endOf(cluster.node(leader).committed({ from: LogIndex.zero }))
    cluster.network.isolate(leader)
    yield* cluster.advance("1500 millis")
    assert.isUndefined(end.pollUnsafe(), "an election may take this long")
    assert.strictEqual(yield* cluster.drive(Fiber.join(end)), "NoLeader")
  })
)

clusterTest(
  "nodes that are always a little behind stay healthy, also during a change of the leader",
  { size: 3, config: { electionTimeoutMillis: 500, maxInflightEntries: 8 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const slow = followerOf(cluster, leader)
      yield* cluster.advance("200 millis")
      yield* cluster.disk.setWriteLatency(cluster.ownerOf(slow), 200)
      const ends = yield* Effect.forEach(cluster.nodeIds, (nodeId) =>
        endOf(cluster.node(nodeId).committed({ from: LogIndex.zero }))
      )
      let maxLagMillis = 0
      for (let round = 0; round < 2 * scaled(15); round++) {
        if (round === scaled(15)) yield* cluster.drive(cluster.node(leader).transferLeadership())
        for (let i = 0; i < 10; i++)
          yield* Effect.andThen(cluster.at().Append({ text: "x" }), cluster.advance(5))
        for (const nodeId of cluster.nodeIds) {
          const { lagMillis, state } = yield* healthOf(cluster, nodeId)
          assert.strictEqual(state, "Healthy")
          maxLagMillis = Math.max(maxLagMillis, lagMillis!)
        }
        yield* cluster.advance("500 millis")
      }
      assert.isAbove(maxLagMillis, 0)
      for (const end of ends) assert.isUndefined(end.pollUnsafe())
    })
)

it.effect("a hung disk in a quiet cluster is in the status, and is logged once, as is its recovery", () => {
  const lines: Array<string> = []
  return virtually(
    "disk",
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "disk" })
      const follower = followerOf(cluster, yield* cluster.awaitLeader())
      const health = Effect.map(cluster.node(follower).status, ({ health }) => health)
      yield* cluster.advance("1 second")
      yield* cluster.disk.hang(cluster.ownerOf(follower))
      yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      yield* cluster.advance("10 seconds")
      const hung = yield* health
      assert.strictEqual(hung.state, "DiskStalled")
      assert.isAtLeast(hung.unflushedMillis, 9_900)
      assert.isBelow(hung.lagMillis!, 500, "entries are applied before their fsync")

      yield* cluster.disk.release(cluster.ownerOf(follower))
      yield* cluster.disk.setWriteLatency(cluster.ownerOf(follower), 30)
      yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      yield* cluster.advance("1 second")
      assert.deepInclude(yield* health, { state: "Healthy", unflushedMillis: 0, fsyncMillis: 30 })
      const [unhealthy, healthy, ...others] = lines.filter((line) => line.includes("healthy"))
      assert.match(unhealthy!, /unhealthy: a write has waited for fsync for \d+ ms \(applied index \d+/)
      assert.match(healthy!, /is healthy again/)
      assert.isEmpty(others)
    })
  ).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
})

it("a backlog knows the age of its oldest work, and never understates it when it is long", () => {
  let finished = 0
  const backlog = new Backlog(10, () => finished)
  for (let position = 1; position <= 1_000; position++) backlog.add(position, 10 * position)
  finished = 100
  assert.strictEqual(backlog.sinceMillis(), 1_010)
  finished = 999
  assert.isAtMost(backlog.sinceMillis()!, 10_000)
  finished = 1_000
  assert.isUndefined(backlog.sinceMillis())
})

if (includesSlow)
  it.effect("a restarted node that needs long to catch up says so, and warns of nothing", () => {
    const lines: Array<string> = []
    const logger = Logger.make(({ logLevel, message }) => void lines.push(`${logLevel}: ${String(message)}`))
    return Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Bank, { size: 3, seed: "catch-up", config })
      const leader = yield* cluster.awaitLeader()
      const follower = followerOf(cluster, leader)
      yield* cluster.kill(follower)
      for (let i = 0; i < 100; i++) yield* cluster.client.Deposit({ to: "ann", amount: 1 })
      yield* cluster.start(follower)
      yield* cluster.disk.setWriteLatency(cluster.ownerOf(follower), 200)
      yield* cluster.advance("30 seconds")
      assert.match(lines.join("\n"), /^Info: This node is not ready yet: it has not caught up[^]*is healthy/m)
      assert.isEmpty(lines.filter((line) => !line.startsWith("Info")))
    }).pipe(Effect.provide(Logger.layer([logger])))
  })
