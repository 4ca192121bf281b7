/**
 * Tests reads: what they must return, when they are refused, and that they always end (paper, section 8;
 * thesis, section 6.4). A read is linearizable unless it asks for another `consistency`.
 *
 * The nodes are real, and run on a simulated network, disks and clock (see `ClusterTest`). Their state
 * machine is `Journal`, whose state is the list of appended texts. Time passes only when a test advances the
 * clock: `cluster.drive` does so until an effect has ended, and `cluster.at` and `cluster.read` until their
 * call has.
 *
 * `cluster.kill` crashes a node, and `cluster.stop` shuts it down in order.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

/** The query that returns the whole state. */
const wholeJournal = (texts: ReadonlyArray<string>) => texts

/** A linearizable read that does not advance the clock, so that a test can watch it wait. */
const readAt = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.suspend(() => cluster.node(nodeId).read(wholeJournal))

/** Begins `call` now, and returns its fiber without waiting for the result. */
const begin = <A, E>(call: Effect.Effect<A, E>) => Effect.forkChild(call, { startImmediately: true })

const isWaiting = <A, E>(fiber: Fiber.Fiber<A, E>) => fiber.pollUnsafe() === undefined

/** The other two nodes of a cluster of three. */
const followersOf = (cluster: JournalCluster, leader: NodeId) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]

describe("a linearizable read", () => {
  // An `unreliable` network loses messages, and one with `longReordering` holds some back for a long time.
  const { reliable, unreliable, longReordering } = LinkFaults

  for (const [kind, network] of Object.entries({ reliable, unreliable, longReordering })) {
    clusterTest(
      `a read at any node sees every write that was acknowledged before the read (${kind})`,
      { size: 3, network },
      (cluster) =>
        Effect.gen(function* () {
          yield* cluster.awaitLeader()
          const rounds = scaled(40)
          const acknowledged: Array<string> = []
          for (let round = 0; round < rounds; round++) {
            const [writer, reader] = yield* Random.shuffle(cluster.nodeIds)
            const text = `${round}`
            // On a faulty network, either call may fail.
            const written = yield* Effect.result(cluster.at(writer).Append({ text }))
            if (Result.isSuccess(written)) acknowledged.push(text)
            const read = yield* Effect.result(cluster.read(wholeJournal, reader))
            if (Result.isSuccess(read)) {
              const missed = acknowledged.filter((earlier) => !read.success.includes(earlier))
              assert.deepStrictEqual(missed, [])
            }
          }
          // The test would prove little if most writes had failed.
          assert.isAtLeast(acknowledged.length, rounds / 2)
        })
    )
  }

  clusterTest("a read adds no entry and writes nothing to disk", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "x" })
      const countDiskWrites = Effect.forEach(cluster.nodeIds, (nodeId) =>
        cluster.disk.acknowledgedWrites(cluster.ownerOf(nodeId))
      )
      const writesBefore = yield* countDiskWrites
      const lastIndexBefore = cluster.state(leader).log.lastIndex

      for (const nodeId of cluster.nodeIds) {
        assert.deepStrictEqual(yield* cluster.read(wholeJournal, nodeId), ["x"])
      }

      assert.deepStrictEqual(yield* countDiskWrites, writesBefore)
      assert.strictEqual(cluster.state(leader).log.lastIndex, lastIndexBefore)
    })
  )

  clusterTest(
    "a read at a new leader waits for the first commit of its term, and then succeeds",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const oldLeader = yield* cluster.awaitLeader()
        yield* cluster.at(oldLeader).Append({ text: "x" })

        // Replace the leader. The delays leave time to act between the election and the new leader's first
        // commit.
        cluster.network.configure({ requestDelayMillis: [10, 10], replyDelayMillis: [10, 10] })
        const others = followersOf(cluster, oldLeader)
        yield* cluster.kill(oldLeader)
        yield* cluster.until("there is one leader", () => cluster.leaders().length === 1)
        const [leader] = cluster.leaders() as [NodeId]
        const follower = others.find((nodeId) => nodeId !== leader)!

        // The new leader can't commit its no-op while the disk of its only follower hangs, so both reads
        // wait.
        yield* cluster.disk.hang(cluster.ownerOf(follower))
        const reads = yield* Effect.forEach([leader, follower], (nodeId) => begin(readAt(cluster, nodeId)))
        yield* cluster.advance("1 second")
        for (const read of reads) assert.isTrue(isWaiting(read))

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

          // The isolated leader gets one read before the others have replaced it, and one after their first
          // write.
          cluster.network.isolate(deposed)
          const early = yield* begin(Effect.result(readAt(cluster, deposed)))
          const leader = yield* cluster.awaitLeader({
            among: cluster.nodeIds.filter((nodeId) => nodeId !== deposed)
          })
          yield* cluster.at(leader).Append({ text: "new" })
          const late = yield* begin(Effect.result(readAt(cluster, deposed)))
          yield* cluster.advance("1 second")
          for (const read of [early, late]) assert.isTrue(isWaiting(read))

          // Once it is back, its reads see the new write. The early read may have timed out by then.
          cluster.network.rejoin(deposed)
          assert.deepStrictEqual(yield* cluster.drive(Fiber.join(late)), Result.succeed(["old", "new"]))
          const earlyResult = yield* cluster.drive(Fiber.join(early))
          if (Result.isSuccess(earlyResult)) assert.deepStrictEqual(earlyResult.success, ["old", "new"])
        })
    )
  }

  clusterTest(
    "a restarted follower does not answer a read from a late reply to its previous run",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [follower] = followersOf(cluster, leader)
        const link = { from: leader, to: follower }
        yield* cluster.at(leader).Append({ text: "old" })

        // The follower asks the leader for read indexes, and restarts while the replies are delayed.
        const replyDelayMillis = 500
        cluster.network.configureLink(link, {
          replyDelayMillis: [replyDelayMillis, replyDelayMillis],
          inOrder: false
        })
        // A node that starts makes some requests of its own. So it takes several old requests for one of them
        // to have the id that the read below would get if the ids repeated after a restart.
        for (let reads = 0; reads < 5; reads++) {
          yield* begin(Effect.ignore(readAt(cluster, follower)))
          yield* cluster.advance("2 millis")
        }
        yield* cluster.kill(follower)
        yield* cluster.start(follower)
        // Stop shortly before the first reply arrives.
        yield* cluster.advance(`${replyDelayMillis - 50} millis`)

        // The follower misses a write, and the late replies arrive during its next read. If it accepted one
        // of them, it would answer without that write.
        cluster.network.configureLink(link, { requestLoss: 1, replyLoss: 1 })
        yield* cluster.at(leader).Append({ text: "new" })
        const read = yield* begin(readAt(cluster, follower))
        // This is long enough for all the delayed replies to arrive.
        yield* cluster.advance("100 millis")
        cluster.network.configureLink(link, reliable)
        assert.deepStrictEqual(yield* cluster.drive(Fiber.join(read)), ["old", "new"])
      })
  )
})

describe("a read whose messages are lost", () => {
  /** The default request timeout of 3 seconds, with a margin of just over a heartbeat interval. */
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
          begin(Effect.flip(readAt(cluster, nodeId)))
        )
        const errors = yield* cluster.drive(Fiber.joinAll(reads), withinRequestTimeout)
        assert.deepStrictEqual(
          errors.map((error) => specificOf(error.reason)._tag),
          ["NoLeader", "NoLeader"]
        )
        for (const { outcome } of errors) assert.strictEqual(outcome, "none")
      })
  )

  clusterTest(
    "a read at a follower whose messages do not reach the leader fails within the request timeout",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [follower] = followersOf(cluster, leader)
        yield* cluster.at(follower).Append({ text: "x" })
        cluster.network.cut({ from: follower, to: leader })
        const error = yield* cluster.drive(Effect.flip(readAt(cluster, follower)), withinRequestTimeout)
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
        const requestLink = { from: follower, to: leader }
        const replyLink = { from: leader, to: follower }
        for (const link of [requestLink, replyLink]) {
          cluster.network.cut(link)
          const read = yield* begin(readAt(cluster, follower))
          yield* cluster.advance("50 millis")
          assert.isTrue(isWaiting(read))
          cluster.network.repair(link)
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
        // The leader's reply is lost, so the read is still waiting when the leader crashes.
        cluster.network.cut({ from: leader, to: follower })
        const read = yield* begin(readAt(cluster, follower))
        yield* cluster.advance("10 millis")
        yield* cluster.kill(leader)
        assert.deepStrictEqual(yield* cluster.drive(Fiber.join(read), { within: "3 seconds" }), ["x"])
      })
  )
})

describe("a read with a weaker consistency", () => {
  clusterTest(
    "a leader with a lease answers a lease read alone, but a linearizable read still needs a quorum",
    { size: 3, config: { leaseReads: true } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* cluster.at(leader).Append({ text: "x" })
        // The answers to two rounds of heartbeats give the leader a fresh lease.
        yield* cluster.advance("200 millis")
        cluster.network.isolate(leader)
        const byLease = cluster.node(leader).read(wholeJournal, { consistency: "lease" })
        assert.deepStrictEqual(yield* cluster.drive(byLease), ["x"])
        const error = yield* cluster.drive(Effect.flip(readAt(cluster, leader)))
        assert.strictEqual(error.reason._tag, "NoLeader")
      })
  )

  clusterTest(
    "a running node answers a stale read at once from its own state, even without any peer",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [alone, other] = followersOf(cluster, leader)
        yield* cluster.at(leader).Append({ text: "old" })
        yield* cluster.until(
          "it has applied the no-op and the write",
          () => cluster.applied(alone).length === 2
        )

        // An isolated node answers without the newer write. The clock is not advanced for these reads.
        cluster.network.isolate(alone)
        yield* cluster.at(leader).Append({ text: "new" })
        const stale = (nodeId: NodeId) => cluster.node(nodeId).read(wholeJournal, { consistency: "stale" })
        assert.deepStrictEqual(yield* stale(alone), ["old"])

        // It still answers when all other nodes have been down for several election timeouts.
        yield* cluster.kill(leader)
        yield* cluster.kill(other)
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* stale(alone), ["old"])

        // Only a node that has stopped refuses the read.
        yield* cluster.stop(alone)
        const { reason } = yield* Effect.flip(stale(alone))
        assert.strictEqual(specificOf(reason)._tag, "ShuttingDown")
      })
  )
})
