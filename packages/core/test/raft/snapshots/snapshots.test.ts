/**
 * A node's own snapshots in clusters: their contents are there after a restart, a failed or hanging disk does
 * not stop other nodes, and no waiting call is lost when a snapshot replaces the log.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import {
  baseOf,
  catchesUp,
  disksWithoutSpace,
  elect,
  isCaughtUp,
  journalOf,
  often,
  proposeMany
} from "../../support/SnapshotKit.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

clusterTest(
  "a single node that restarts serves all committed commands without a new write",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* elect(cluster)
      yield* proposeMany(cluster, 3, leader)
      yield* cluster.kill(leader)
      yield* cluster.start(leader)
      yield* cluster.until("all is applied again", () => cluster.appliedIndex(leader) >= 4)
      assert.strictEqual((yield* journalOf(cluster, leader)).length, 3)
    })
)

clusterTest(
  "a node that restarts serves the state of its snapshot before a leader is elected",
  { size: 3, config: often, startDown: true },
  (cluster) =>
    Effect.gen(function* () {
      for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
      const { leader, followers } = yield* elect(cluster)
      yield* proposeMany(cluster, 12, leader)
      yield* cluster.until("all have a snapshot", () =>
        cluster.nodeIds.every((nodeId) => baseOf(cluster, nodeId) >= 10)
      )
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
      const [alone] = followers
      yield* cluster.start(alone)
      yield* cluster.advance("50 millis")
      assert.isAtLeast(cluster.appliedIndex(alone), 10)
      assert.isAtLeast((yield* journalOf(cluster, alone)).length, 9)
      const covered = cluster.state(alone).snapshot!.lastIndex
      assert.isTrue(cluster.applied(alone).every(({ index }) => index > covered))

      // With a majority it has all commands, and the next command comes after them.
      yield* cluster.start(leader)
      assert.strictEqual(yield* cluster.at().Append({ text: "next" }), 12)
    })
)

clusterTest(
  "a log and a snapshot are unchanged after all nodes restart",
  { size: 3, config: often },
  (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* elect(cluster)
      yield* proposeMany(cluster, 13, leader)
      yield* cluster.advance("1 second")
      const before = yield* journalOf(cluster, leader)
      const logs = cluster.nodeIds.map((nodeId) => cluster.state(nodeId).log)
      // Else the first two elect a leader, which adds to its log, before the third one is there.
      for (const nodeId of cluster.nodeIds) cluster.network.isolate(nodeId)
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      for (const [position, nodeId] of cluster.nodeIds.entries()) {
        const { log, snapshot } = cluster.state(nodeId)
        assert.deepStrictEqual([log.base, log.lastIndex], [logs[position]!.base, logs[position]!.lastIndex])
        assert.strictEqual(snapshot?.lastIndex, log.base.index)
      }
      cluster.network.heal()
      yield* cluster.at().Append({ text: "after" })
      for (const nodeId of cluster.nodeIds) {
        yield* catchesUp(cluster, nodeId, yield* cluster.awaitLeader())
        assert.deepStrictEqual(yield* journalOf(cluster, nodeId), [...before, "after"])
      }
    })
)

clusterTest(
  "committed fails with Compacted at an index that only a snapshot covers",
  { size: 1, config: often },
  (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* elect(cluster)
      yield* proposeMany(cluster, 12, leader)
      yield* cluster.until("it has compacted its log", () => baseOf(cluster, leader) >= 10)
      const held = baseOf(cluster, leader)
      const from = (index: number) =>
        cluster.node(leader).committed({ from: LogIndex.plus(LogIndex.zero, index) })

      const error = yield* cluster.drive(Effect.flip(Stream.runHead(from(3))))
      const { reason } = error
      assert.strictEqual(reason._tag, "Compacted")
      if (reason._tag === "Compacted")
        assert.deepStrictEqual([Number(reason.requested), Number(reason.firstHeld)], [3, held + 1])
      yield* cluster.at(leader).Append({ text: "next" })
      const [first] = yield* cluster.drive(Stream.runCollect(Stream.take(from(held + 1), 1)))
      assert.strictEqual(first?.index, held + 1)
    })
)

const full = new Set<string>()

if (includesSlow)
  clusterTest(
    "nodes without space for a snapshot continue, also after a restart, and take one when there is space",
    { size: 3, config: often, disk: disksWithoutSpace(full) },
    (cluster) =>
      Effect.gen(function* () {
        for (const nodeId of cluster.nodeIds) full.add(nodeId)
        const { leader } = yield* elect(cluster)
        yield* proposeMany(cluster, 12, leader)
        yield* cluster.advance("15 seconds")
        for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
        yield* cluster.at().Append({ text: "after the restart" })
        yield* cluster.advance("15 seconds")
        yield* cluster.at().Append({ text: "later" })
        for (const nodeId of cluster.nodeIds) assert.strictEqual(baseOf(cluster, nodeId), 0)

        full.clear()
        yield* cluster.advance("30 seconds")
        for (const nodeId of cluster.nodeIds) assert.isAtLeast(baseOf(cluster, nodeId), 14)
      })
  )

clusterTest("a leader whose disk hangs is replaced, and clients continue", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { leader, followers } = yield* elect(cluster)
    yield* cluster.at(leader).Append({ text: "before" })
    yield* cluster.disk.hang(cluster.ownerOf(leader))
    const call = yield* Effect.forkChild(Effect.exit(cluster.methods(leader).Append({ text: "stuck" })), {
      startImmediately: true
    })
    // An election timeout and a heartbeat until it steps down and names a successor.
    const successor = yield* cluster.awaitLeader({ among: followers, within: "610 millis" })
    yield* cluster.at(successor).Append({ text: "after" })
    assert.isDefined(call.pollUnsafe())
    assert.notStrictEqual(cluster.state(leader).role._tag, "Leader")
    assert.strictEqual(cluster.state(successor).role._tag, "Leader")

    yield* cluster.disk.release(cluster.ownerOf(leader))
    yield* cluster.advance("1 second")
    yield* catchesUp(cluster, leader, yield* cluster.awaitLeader())
  })
)

clusterTest(
  "a read at a follower that needs a snapshot is answered after the snapshot is installed",
  { size: 3, config: often },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* elect(cluster)
      const [behind] = followers
      yield* cluster.kill(behind)
      yield* proposeMany(cluster, 12, leader)
      yield* cluster.start(behind)
      const seen = yield* cluster.read((journal) => journal.length, behind)
      assert.strictEqual(seen, 12)
      assert.isAtLeast(baseOf(cluster, behind), 10)
    })
)

clusterTest(
  "a forwarded command ends although its node has installed a snapshot that covers it",
  { size: 3, config: { ...often, requestTimeoutMillis: 2000 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* elect(cluster)
      const [behind] = followers
      yield* cluster.until("it knows its leader", () => isCaughtUp(cluster, behind, leader))
      cluster.network.cut({ from: leader, to: behind })
      const call = yield* Effect.forkChild(
        Effect.exit(cluster.methods(behind).Append({ text: "passed on" })),
        {
          startImmediately: true
        }
      )
      yield* cluster.until("it is in the log", () => cluster.appliedIndex(leader) === 2)
      yield* proposeMany(cluster, 12, leader)
      cluster.network.heal()
      yield* cluster.until("a snapshot covers it", () => baseOf(cluster, behind) >= 10)
      yield* cluster.until("the call has ended", () => call.pollUnsafe() !== undefined, {
        within: "2 seconds"
      })
      // It was applied once, whatever its caller received.
      const journal = yield* journalOf(cluster, leader)
      assert.strictEqual(journal.filter((command) => command === "passed on").length, 1)
    })
)

clusterTest(
  "proposals at a deposed leader end although a snapshot replaces its log",
  { size: 3, notifyLost: false, config: { ...often, checkQuorum: false } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader: old, followers } = yield* elect(cluster)
      yield* cluster.at(old).Append({ text: "before" })
      cluster.network.isolate(old)
      const calls = yield* Effect.forEach(["a", "b", "c"], (command) =>
        Effect.forkChild(Effect.flip(cluster.methods(old).Append({ text: command })), {
          startImmediately: true
        })
      )
      const reading = yield* Effect.forkChild(
        Effect.exit(cluster.node(old).read((journal) => journal.length)),
        {
          startImmediately: true
        }
      )
      const leader = yield* cluster.awaitLeader({ among: followers })
      yield* proposeMany(cluster, 12, leader)
      assert.isUndefined(calls[0]!.pollUnsafe())

      cluster.network.rejoin(old)
      for (const call of calls) {
        const error = yield* cluster.drive(Fiber.join(call))
        assert.strictEqual(error.reason._tag, "OutcomeUnknown")
      }
      yield* cluster.drive(Fiber.join(reading))
      yield* catchesUp(cluster, old, leader)
      assert.isAtLeast(baseOf(cluster, old), 10)
    })
)

clusterTest(
  "when writes stop, each node takes a snapshot of its whole log, and a restart reads no log",
  { size: 3, config: { snapshotAtLeastBytes: 500, snapshotTrailingEntries: 0 } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader } = yield* elect(cluster)
      // After the first snapshot, of a small state; the next one is due when the log is six times as long.
      yield* proposeMany(cluster, 24, leader)
      const { log, snapshot } = cluster.state(leader)
      assert.isBelow(snapshot!.lastIndex, log.lastIndex)
      yield* cluster.advance("2 seconds")
      for (const nodeId of cluster.nodeIds) {
        assert.strictEqual(cluster.state(nodeId).snapshot!.lastIndex, log.lastIndex)
        yield* cluster.restart(nodeId)
        assert.strictEqual((yield* journalOf(cluster, nodeId)).length, 24)
      }
    })
)
