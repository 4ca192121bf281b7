/**
 * Tests snapshots and log compaction in running clusters: the state survives restarts, a full or hanging disk
 * does not stop the cluster, and calls that are waiting still end when a snapshot replaces the log.
 *
 * The nodes are real, but their network, disks and clock are simulated. Their state machine is `Journal`, a
 * list of texts. The leader's no-op has index 1, so the nth command has index n + 1.
 *
 * From `SnapshotKit`: with the config `frequentSnapshots`, a node takes a snapshot every five entries.
 * `baseOf` is the index up to which a node has compacted its log, `journalOf` is the list that it has
 * applied, and `proposeMany` appends a number of texts.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import {
  baseOf,
  assertCatchesUp,
  disksWithoutSpace,
  awaitLeaderAndFollowers,
  isCaughtUp,
  journalOf,
  frequentSnapshots,
  proposeMany
} from "../../support/SnapshotKit.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

/** With `frequentSnapshots`, this many commands lead to a snapshot that covers at least `compactedIndex`. */
const commandCount = 12
const compactedIndex = 10

describe("restarts", () => {
  clusterTest(
    "a single node that restarts serves all committed commands without a new write",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const { leader } = yield* awaitLeaderAndFollowers(cluster)
        yield* proposeMany(cluster, 3, leader)
        yield* cluster.kill(leader)
        yield* cluster.start(leader)
        yield* cluster.until(
          "the no-op and the three commands are applied again",
          () => cluster.appliedIndex(leader) >= 4
        )
        assert.strictEqual((yield* journalOf(cluster, leader)).length, 3)
      })
  )

  clusterTest(
    "a node that restarts serves the state of its snapshot before a leader is elected",
    { size: 3, config: frequentSnapshots, startDown: true },
    (cluster) =>
      Effect.gen(function* () {
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
        yield* proposeMany(cluster, commandCount, leader)
        yield* cluster.until("all have a snapshot", () =>
          cluster.nodeIds.every((nodeId) => baseOf(cluster, nodeId) >= compactedIndex)
        )

        // All nodes crash, and one restarts alone. It has the commands of its snapshot, and has
        // not applied any of them from the log.
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        const [alone] = followers
        yield* cluster.start(alone)
        yield* cluster.advance("50 millis")
        assert.isAtLeast(cluster.appliedIndex(alone), compactedIndex)
        assert.isAtLeast((yield* journalOf(cluster, alone)).length, compactedIndex - 1)
        const snapshotIndex = cluster.state(alone).snapshot!.lastIndex
        assert.isTrue(cluster.applied(alone).every(({ index }) => index > snapshotIndex))

        // With a majority, all commands are back. `Append` returns how many texts came before its own.
        yield* cluster.start(leader)
        assert.strictEqual(yield* cluster.at().Append({ text: "next" }), commandCount)
      })
  )

  clusterTest(
    "a log and a snapshot are unchanged after all nodes restart",
    { size: 3, config: frequentSnapshots },
    (cluster) =>
      Effect.gen(function* () {
        const { leader } = yield* awaitLeaderAndFollowers(cluster)
        yield* proposeMany(cluster, 13, leader)
        yield* cluster.advance("1 second")
        const journalBefore = yield* journalOf(cluster, leader)
        const logsBefore = cluster.nodeIds.map((nodeId) => cluster.state(nodeId).log)

        // Isolate the nodes. Otherwise the first two to restart would elect a leader, which would add an
        // entry.
        for (const nodeId of cluster.nodeIds) cluster.network.isolate(nodeId)
        for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
        for (const [at, nodeId] of cluster.nodeIds.entries()) {
          const { log, snapshot } = cluster.state(nodeId)
          const logBefore = logsBefore[at]!
          assert.deepStrictEqual([log.base, log.lastIndex], [logBefore.base, logBefore.lastIndex])
          assert.strictEqual(snapshot?.lastIndex, log.base.index)
        }

        // The cluster continues from the same state.
        cluster.network.heal()
        yield* cluster.at().Append({ text: "after" })
        for (const nodeId of cluster.nodeIds) {
          yield* assertCatchesUp(cluster, nodeId, yield* cluster.awaitLeader())
          assert.deepStrictEqual(yield* journalOf(cluster, nodeId), [...journalBefore, "after"])
        }
      })
  )

  clusterTest(
    "when writes stop, each node takes a snapshot of its whole log, so a restart has no entries to replay",
    { size: 3, config: { snapshotAtLeastBytes: 500, snapshotTrailingEntries: 0 } },
    (cluster) =>
      Effect.gen(function* () {
        const { leader } = yield* awaitLeaderAndFollowers(cluster)
        // These commands cause a first snapshot, but not a second one, for which a busy node waits until its
        // log is six times as large as the state.
        yield* proposeMany(cluster, 24, leader)
        const { log, snapshot } = cluster.state(leader)
        assert.isBelow(snapshot!.lastIndex, log.lastIndex)

        // A node counts as idle after a second without entries, and then needs much less log for a snapshot.
        yield* cluster.advance("2 seconds")
        for (const nodeId of cluster.nodeIds) {
          assert.strictEqual(cluster.state(nodeId).snapshot!.lastIndex, log.lastIndex)
          yield* cluster.restart(nodeId)
          assert.strictEqual(baseOf(cluster, nodeId), log.lastIndex)
          assert.strictEqual((yield* journalOf(cluster, nodeId)).length, 24)
        }
      })
  )
})

describe("a full or hanging disk", () => {
  /** The nodes that have no space for a snapshot in the next test. */
  const nodesWithFullDisk = new Set<string>()

  if (includesSlow)
    clusterTest(
      "nodes without space for a snapshot continue, also after a restart, and take one when there is space",
      { size: 3, config: frequentSnapshots, disk: disksWithoutSpace(nodesWithFullDisk) },
      (cluster) =>
        Effect.gen(function* () {
          // Every snapshot fails, and so does its retry ten seconds later. Commands succeed, but no log
          // shrinks.
          for (const nodeId of cluster.nodeIds) nodesWithFullDisk.add(nodeId)
          const { leader } = yield* awaitLeaderAndFollowers(cluster)
          yield* proposeMany(cluster, commandCount, leader)
          yield* cluster.advance("15 seconds")
          for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
          yield* cluster.at().Append({ text: "after the restart" })
          yield* cluster.advance("15 seconds")
          yield* cluster.at().Append({ text: "later" })
          for (const nodeId of cluster.nodeIds) assert.strictEqual(baseOf(cluster, nodeId), 0)

          // With space, the next retry succeeds, and compacts at least as many entries as there were
          // commands.
          nodesWithFullDisk.clear()
          yield* cluster.advance("30 seconds")
          for (const nodeId of cluster.nodeIds) assert.isAtLeast(baseOf(cluster, nodeId), commandCount + 2)
        })
    )

  clusterTest("a leader whose disk hangs is replaced, and clients continue", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
      yield* cluster.at(leader).Append({ text: "before" })
      yield* cluster.disk.hang(cluster.ownerOf(leader))
      const stuckCall = yield* Effect.forkChild(
        Effect.exit(cluster.methods(leader).Append({ text: "stuck" })),
        { startImmediately: true }
      )

      // The leader steps down and names a successor within an election timeout (500 ms) and a heartbeat
      // interval (100 ms), plus a margin of 10 ms. The call that was stuck ends too.
      const successor = yield* cluster.awaitLeader({ among: followers, within: "610 millis" })
      yield* cluster.at(successor).Append({ text: "after" })
      assert.isDefined(stuckCall.pollUnsafe())
      assert.notStrictEqual(cluster.state(leader).role._tag, "Leader")
      assert.strictEqual(cluster.state(successor).role._tag, "Leader")

      // When its disk works again, the old leader catches up.
      yield* cluster.disk.release(cluster.ownerOf(leader))
      yield* cluster.advance("1 second")
      yield* assertCatchesUp(cluster, leader, yield* cluster.awaitLeader())
    })
  )
})

describe("calls and streams whose entries are compacted", () => {
  clusterTest(
    "the stream of committed entries fails with Compacted if it starts before the log, and can start at its first entry",
    { size: 1, config: frequentSnapshots },
    (cluster) =>
      Effect.gen(function* () {
        const { leader } = yield* awaitLeaderAndFollowers(cluster)
        yield* proposeMany(cluster, commandCount, leader)
        yield* cluster.until("it has compacted its log", () => baseOf(cluster, leader) >= compactedIndex)
        const firstHeld = baseOf(cluster, leader) + 1
        const committedFrom = (index: number) =>
          cluster.node(leader).committed({ from: LogIndex.plus(LogIndex.zero, index) })

        const requested = 3
        const { reason } = yield* cluster.drive(Effect.flip(Stream.runHead(committedFrom(requested))))
        assert.deepInclude<object>(reason, { _tag: "Compacted", requested, firstHeld })

        // One more command makes sure that the log has an entry after its base.
        yield* cluster.at(leader).Append({ text: "next" })
        const [first] = yield* cluster.drive(Stream.runCollect(Stream.take(committedFrom(firstHeld), 1)))
        assert.strictEqual(first?.index, firstHeld)
      })
  )

  clusterTest(
    "a read at a follower that needs a snapshot is answered after the snapshot is installed",
    { size: 3, config: frequentSnapshots },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
        const [behind] = followers
        yield* cluster.kill(behind)
        yield* proposeMany(cluster, commandCount, leader)
        yield* cluster.start(behind)
        const seenCommands = yield* cluster.read((journal) => journal.length, behind)
        assert.strictEqual(seenCommands, commandCount)
        assert.isAtLeast(baseOf(cluster, behind), compactedIndex)
      })
  )

  clusterTest(
    "a call that a follower has forwarded ends, although the follower gets its entry only as part of a snapshot",
    { size: 3, config: { ...frequentSnapshots, requestTimeoutMillis: 2000 } },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
        const [behind] = followers
        yield* cluster.until("it knows its leader", () => isCaughtUp(cluster, behind, leader))

        // The follower's command reaches the leader and is applied, but nothing gets back to the follower.
        cluster.network.cut({ from: leader, to: behind })
        const call = yield* Effect.forkChild(
          Effect.exit(cluster.methods(behind).Append({ text: "passed on" })),
          { startImmediately: true }
        )
        yield* cluster.until("the leader has applied it", () => cluster.appliedIndex(leader) === 2)

        // By the time the link works again, the leader has compacted that entry.
        yield* proposeMany(cluster, commandCount, leader)
        cluster.network.heal()
        yield* cluster.until("a snapshot covers it", () => baseOf(cluster, behind) >= compactedIndex)
        yield* cluster.until("the call has ended", () => call.pollUnsafe() !== undefined, {
          within: "2 seconds"
        })
        // Whether the call succeeded or failed, its command was applied once.
        const journal = yield* journalOf(cluster, leader)
        assert.strictEqual(journal.filter((command) => command === "passed on").length, 1)
      })
  )

  clusterTest(
    "commands and reads that wait at a deposed leader end when the new leader's snapshot replaces its log",
    // With these options, an isolated leader does not notice that it is cut off, so its calls keep waiting.
    { size: 3, notifyLost: false, config: { ...frequentSnapshots, checkQuorum: false } },
    (cluster) =>
      Effect.gen(function* () {
        const { leader: oldLeader, followers } = yield* awaitLeaderAndFollowers(cluster)
        yield* cluster.at(oldLeader).Append({ text: "before" })

        // The leader is cut off, and then gets three commands and a read.
        cluster.network.isolate(oldLeader)
        const calls = yield* Effect.forEach(["a", "b", "c"], (command) =>
          Effect.forkChild(Effect.flip(cluster.methods(oldLeader).Append({ text: command })), {
            startImmediately: true
          })
        )
        const reading = yield* Effect.forkChild(
          Effect.exit(cluster.node(oldLeader).read((journal) => journal.length)),
          { startImmediately: true }
        )

        // The others elect a new leader, which compacts its log beyond the indexes of those commands.
        const leader = yield* cluster.awaitLeader({ among: followers })
        yield* proposeMany(cluster, commandCount, leader)
        for (const call of calls) assert.isUndefined(call.pollUnsafe())

        // A snapshot does not show which commands it contains, so the outcome of these is unknown.
        cluster.network.rejoin(oldLeader)
        for (const call of calls) {
          const error = yield* cluster.drive(Fiber.join(call))
          assert.strictEqual(error.reason._tag, "OutcomeUnknown")
        }
        // The read may succeed or fail, but `drive` fails the test unless it ends.
        yield* cluster.drive(Fiber.join(reading))
        yield* assertCatchesUp(cluster, oldLeader, leader)
        assert.isAtLeast(baseOf(cluster, oldLeader), compactedIndex)
      })
  )
})
