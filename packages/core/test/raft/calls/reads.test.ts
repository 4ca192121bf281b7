/**
 * Reads: what they must return, when they are refused, and that they always end (paper, section 8; thesis,
 * section 6.4).
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

const journal = (all: ReadonlyArray<string>) => all

const readAt = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.suspend(() => cluster.node(nodeId).read(journal))

const followersOf = (cluster: JournalCluster, leader: NodeId) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]

const { reliable, unreliable, longReordering } = LinkFaults

for (const [kind, network] of Object.entries({ reliable, unreliable, longReordering })) {
  clusterTest(
    `a read at any node sees every write that was acknowledged before the read (${kind})`,
    { size: 3, network },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const answered: Array<string> = []
        for (let i = 0; i < scaled(40); i++) {
          const [writer, reader] = yield* Random.shuffle(cluster.nodeIds)
          const written = yield* Effect.result(cluster.at(writer).Append({ text: `${i}` }))
          if (Result.isSuccess(written)) answered.push(`${i}`)
          const read = yield* Effect.result(cluster.read(journal, reader))
          if (Result.isSuccess(read)) {
            assert.deepStrictEqual(
              answered.filter((command) => !read.success.includes(command)),
              []
            )
          }
        }
        assert.isAtLeast(answered.length, scaled(40) / 2)
      })
  )
}

clusterTest("a read adds no entry and writes nothing to disk", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.at(leader).Append({ text: "x" })
    const writes = Effect.forEach(cluster.nodeIds, (nodeId) =>
      cluster.disk.acknowledgedWrites(cluster.ownerOf(nodeId))
    )
    const before = [yield* writes, cluster.state(leader).log.lastIndex]
    for (const nodeId of cluster.nodeIds) {
      assert.deepStrictEqual(yield* cluster.read(journal, nodeId), ["x"])
    }
    assert.deepStrictEqual([yield* writes, cluster.state(leader).log.lastIndex], before)
  })
)

clusterTest(
  "a read at a new leader waits for the first commit of its term, and then succeeds",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const first = yield* cluster.awaitLeader()
      yield* cluster.at(first).Append({ text: "x" })
      cluster.network.configure({ requestDelayMillis: [10, 10], replyDelayMillis: [10, 10] })
      const others = followersOf(cluster, first)
      yield* cluster.kill(first)
      yield* cluster.until("there is one leader", () => cluster.leaders().length === 1)
      const [leader] = cluster.leaders() as [NodeId]
      const follower = others.find((nodeId) => nodeId !== leader)!
      // Its no-op cannot become durable anywhere else.
      yield* cluster.disk.hang(cluster.ownerOf(follower))
      const reads = yield* Effect.forEach([leader, follower], (nodeId) =>
        Effect.forkChild(readAt(cluster, nodeId), { startImmediately: true })
      )
      yield* cluster.advance("1 second")
      for (const read of reads) assert.isUndefined(read.pollUnsafe())
      yield* cluster.disk.release(cluster.ownerOf(follower))
      assert.deepStrictEqual(yield* cluster.drive(Fiber.joinAll(reads)), [["x"], ["x"]])
    })
)

for (const checkQuorum of [true, false]) {
  clusterTest(
    `a deposed leader never answers a linearizable read (checkQuorum: ${checkQuorum})`,
    { size: 5, config: { checkQuorum } },
    (cluster) =>
      Effect.gen(function* () {
        const deposed = yield* cluster.awaitLeader()
        yield* cluster.at(deposed).Append({ text: "old" })
        cluster.network.isolate(deposed)
        const early = yield* Effect.forkChild(Effect.result(readAt(cluster, deposed)), {
          startImmediately: true
        })
        const leader = yield* cluster.awaitLeader({
          among: cluster.nodeIds.filter((nodeId) => nodeId !== deposed)
        })
        yield* cluster.at(leader).Append({ text: "new" })
        const late = yield* Effect.forkChild(Effect.result(readAt(cluster, deposed)), {
          startImmediately: true
        })
        yield* cluster.advance("1 second")
        for (const read of [early, late]) assert.isUndefined(read.pollUnsafe())

        cluster.network.rejoin(deposed)
        assert.deepStrictEqual(yield* cluster.drive(Fiber.join(late)), Result.succeed(["old", "new"]))
        const first = yield* cluster.drive(Fiber.join(early))
        if (Result.isSuccess(first)) assert.deepStrictEqual(first.success, ["old", "new"])
      })
  )
}

clusterTest(
  "a leader with a lease answers a lease read alone, but a linearizable read still needs a quorum",
  { size: 3, config: { leaseReads: true } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "x" })
      yield* cluster.advance("200 millis")
      cluster.network.isolate(leader)
      const byLease = cluster.node(leader).read(journal, { consistency: "lease" })
      assert.deepStrictEqual(yield* cluster.drive(byLease), ["x"])
      const error = yield* cluster.drive(Effect.flip(readAt(cluster, leader)))
      assert.strictEqual(error.reason._tag, "NoLeader")
    })
)

clusterTest(
  "a restarted follower does not answer a read from a late reply to its previous run",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = followersOf(cluster, leader)
      const link = { from: leader, to: follower }
      yield* cluster.at(leader).Append({ text: "old" })
      cluster.network.configureLink(link, { replyDelayMillis: [500, 500], inOrder: false })
      // Several requests, because a node that starts also makes some of its own.
      for (let reads = 0; reads < 5; reads++) {
        yield* Effect.forkChild(Effect.ignore(readAt(cluster, follower)), { startImmediately: true })
        yield* cluster.advance("2 millis")
      }
      yield* cluster.kill(follower)
      yield* cluster.start(follower)
      yield* cluster.advance("450 millis")

      // The follower misses a write, and the late replies arrive during its next read.
      cluster.network.configureLink(link, { requestLoss: 1, replyLoss: 1 })
      yield* cluster.at(leader).Append({ text: "new" })
      const read = yield* Effect.forkChild(readAt(cluster, follower), { startImmediately: true })
      yield* cluster.advance("100 millis")
      cluster.network.configureLink(link, reliable)
      assert.deepStrictEqual(yield* cluster.drive(Fiber.join(read)), ["old", "new"])
    })
)

/** The request timeout, and the heartbeat interval after which the node checks its waiting calls. */
const withinRequestTimeout = { within: "3105 millis" } as const

clusterTest(
  "without a quorum a read fails with NoLeader within the request timeout",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [alone, dead] = followersOf(cluster, leader)
      yield* cluster.kill(dead)
      cluster.network.isolate(alone)
      const reads = yield* Effect.forEach([leader, alone], (nodeId) =>
        Effect.forkChild(Effect.flip(readAt(cluster, nodeId)), { startImmediately: true })
      )
      const errors = yield* cluster.drive(Fiber.joinAll(reads), withinRequestTimeout)
      assert.deepStrictEqual(
        errors.map((error) => specificOf(error.reason)._tag),
        ["NoLeader", "NoLeader"]
      )
      assert.isEmpty(errors.filter((error) => error.outcome !== "none"))
    })
)

clusterTest(
  "a read at a follower whose messages do not reach the leader fails within the request timeout",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [mute] = followersOf(cluster, leader)
      yield* cluster.at(mute).Append({ text: "x" })
      cluster.network.cut({ from: mute, to: leader })
      const error = yield* cluster.drive(Effect.flip(readAt(cluster, mute)), withinRequestTimeout)
      assert.strictEqual(error.reason._tag, "NoLeader")
    })
)

clusterTest(
  "a read at a follower succeeds after a lost request and after a lost reply",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = followersOf(cluster, leader)
      yield* cluster.at(leader).Append({ text: "x" })
      for (const [from, to] of [
        [follower, leader],
        [leader, follower]
      ] as const) {
        cluster.network.cut({ from, to })
        const read = yield* Effect.forkChild(readAt(cluster, follower), { startImmediately: true })
        yield* cluster.advance("50 millis")
        assert.isUndefined(read.pollUnsafe())
        cluster.network.repair({ from, to })
        assert.deepStrictEqual(yield* cluster.drive(Fiber.join(read), { within: "300 millis" }), ["x"])
      }
    })
)

clusterTest(
  "a read at a follower succeeds under the next leader if its leader crashes",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [follower] = followersOf(cluster, leader)
      yield* cluster.at(leader).Append({ text: "x" })
      cluster.network.cut({ from: leader, to: follower })
      const read = yield* Effect.forkChild(readAt(cluster, follower), { startImmediately: true })
      yield* cluster.advance("10 millis")
      yield* cluster.kill(leader)
      assert.deepStrictEqual(yield* cluster.drive(Fiber.join(read), { within: "3 seconds" }), ["x"])
    })
)

clusterTest("a stale read always succeeds immediately, and may return an old state", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [alone, other] = followersOf(cluster, leader)
    yield* cluster.at(leader).Append({ text: "old" })
    yield* cluster.until("all have it", () => cluster.applied(alone).length === 2)
    cluster.network.isolate(alone)
    yield* cluster.at(leader).Append({ text: "new" })
    const stale = (nodeId: NodeId) => cluster.node(nodeId).read(journal, { consistency: "stale" })
    assert.deepStrictEqual(yield* stale(alone), ["old"])
    yield* cluster.kill(leader)
    yield* cluster.kill(other)
    yield* cluster.advance("3 seconds")
    assert.deepStrictEqual(yield* stale(alone), ["old"])

    yield* cluster.stop(alone)
    assert.strictEqual(specificOf((yield* Effect.flip(stale(alone))).reason)._tag, "ShuttingDown")
  })
)
