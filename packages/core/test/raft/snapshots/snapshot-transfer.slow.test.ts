/**
 * Sending snapshots to a follower: in limited chunks, without delaying other nodes, also if a node crashes;
 * an older snapshot removes no newer data.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { clusterTest, clusterTestOf, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import * as FakeNode from "../../support/FakeNode.ts"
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

clusterTest(
  "an old snapshot that arrives late removes nothing",
  { size: 3, config: { preVote: false } },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, followers } = yield* elect(cluster)
      const [listener, silent] = followers
      yield* proposeMany(cluster, 8, leader)
      yield* cluster.until("it has all", () => cluster.appliedIndex(listener) === 9)
      yield* cluster.kill(silent)
      yield* cluster.kill(leader)
      const { log, commitIndex, currentTerm, membership } = cluster.state(listener)
      const journal = yield* journalOf(cluster, listener)
      const fake = yield* FakeNode.start(cluster, leader)
      const lastIndex = LogIndex.plus(LogIndex.zero, 4)
      fake.send(listener, {
        _tag: "InstallSnapshot",
        term: Term.next(currentTerm),
        snapshot: {
          id: "old",
          lastIndex,
          lastTerm: RaftLog.termAt(log, lastIndex)!,
          lastTimestampMillis: 0,
          termStartMillis: 0,
          membership
        },
        sizeBytes: 2,
        offset: 0,
        data: new TextEncoder().encode("[]")
      })
      yield* cluster.advance("20 millis")
      const after = cluster.state(listener)
      assert.deepStrictEqual(
        [after.log.base, after.log.lastIndex, after.commitIndex],
        [log.base, log.lastIndex, commitIndex]
      )
      assert.deepStrictEqual(yield* journalOf(cluster, listener), journal)
      const answers = fake.received.flatMap((message) =>
        message._tag === "InstallSnapshotReply" ? [Number(message.matchIndex)] : []
      )
      assert.deepStrictEqual(answers, [4])
    })
)

/** A large state that is sent in many chunks over a network with delays. */
const big = {
  config: { snapshotEveryEntries: 20, snapshotTrailingEntries: 0, snapshotChunkBytes: 1000 },
  network: {
    ...LinkFaults.reliable,
    requestDelayMillis: [5, 5],
    replyDelayMillis: [5, 5],
    inOrder: true
  } satisfies LinkFaults.LinkSettings
}

/** Stops a follower, and writes so much that the follower needs a snapshot of `kilobytes`. */
const leaveBehind = (cluster: JournalCluster, kilobytes: number) =>
  Effect.gen(function* () {
    const { leader, followers } = yield* elect(cluster)
    const [behind, other] = followers
    yield* cluster.kill(behind)
    for (let i = 0; i < 20; i++) yield* cluster.at(leader).Append({ text: "x".repeat(kilobytes * 50) })
    yield* cluster.until("the leader has compacted its log", () => baseOf(cluster, leader) >= 20)
    cluster.network.resetTraffic()
    return { leader, behind, other }
  })

const installBytes = (cluster: JournalCluster) => cluster.network.traffic({ tag: "InstallSnapshot" }).bytes

const full = new Set<string>()

clusterTest(
  "a follower without space for its leader's snapshot continues, and gets it when there is space",
  { size: 3, ...big, disk: disksWithoutSpace(full) },
  (cluster) =>
    Effect.gen(function* () {
      const { leader, behind, other } = yield* leaveBehind(cluster, 50)
      full.add(behind)
      yield* cluster.start(behind)
      yield* cluster.advance("15 seconds")
      assert.strictEqual(cluster.appliedIndex(behind), 0)
      // It still votes.
      yield* cluster.kill(other)
      yield* cluster.kill(leader)
      yield* cluster.start(leader)
      yield* cluster.awaitLeader()

      full.clear()
      yield* cluster.advance("30 seconds")
      yield* catchesUp(cluster, behind, leader)
    })
)

for (const { fate, most } of [
  { fate: "Kept", most: 1.45 },
  { fate: "Lost", most: 2 }
] as const) {
  const what = fate === "Kept" ? "continues from its part" : "begins again if its part is lost"
  clusterTest(
    `a follower that crashes while it receives a snapshot ${what}, and the others are not slowed`,
    { size: 3, ...big },
    (cluster) =>
      Effect.gen(function* () {
        const kilobytes = 200
        const { leader, behind, other } = yield* leaveBehind(cluster, kilobytes)
        yield* cluster.start(behind)
        yield* cluster.until("half of it is sent", () => installBytes(cluster) > kilobytes * 500)
        assert.isBelow(cluster.appliedIndex(behind), 5)
        yield* cluster.kill(behind, fate)

        // Little is sent to the crashed node, and the others commit as fast as before.
        const wasSent = installBytes(cluster)
        for (let i = 0; i < 5; i++) {
          yield* cluster.drive(cluster.methods(leader).Append({ text: `meanwhile ${i}` }), {
            within: "30 millis"
          })
        }
        yield* cluster.advance("2 seconds")
        assert.deepStrictEqual(cluster.leaders(), [leader])
        assert.isAtLeast(cluster.appliedIndex(other), 26)
        assert.isBelow(installBytes(cluster) - wasSent, 20 * 1300)

        yield* cluster.start(behind)
        yield* catchesUp(cluster, behind, leader)
        assert.isBelow(installBytes(cluster), most * kilobytes * 1000 + 40 * 1300)
      })
  )
}

for (const awayMillis of [1100, 1200, 1300, 1400, 1500]) {
  let chunks = 0

  clusterTest(
    `a leader sends one chunk to a follower that is down, and the rest when it answers after ${awayMillis} ms`,
    {
      size: 3,
      ...big,
      startDown: true,
      observe: () => ({
        onSend: (_to, { _tag }) => {
          if (_tag === "InstallSnapshot") chunks += 1
        }
      })
    },
    (cluster) =>
      Effect.gen(function* () {
        const [one, other, behind] = cluster.nodeIds as [NodeId, NodeId, NodeId]
        for (const nodeId of [one, other]) yield* cluster.start(nodeId)
        const leader = yield* cluster.awaitLeader()
        for (let i = 0; i < 20; i++) yield* cluster.at(leader).Append({ text: "x".repeat(500) })
        yield* cluster.until("the leader sends a snapshot", () => chunks > 0)
        yield* cluster.advance(`${awayMillis} millis`)
        assert.strictEqual(chunks, 1)
        yield* cluster.start(behind)
        const { heartbeatIntervalMillis } = cluster.state(leader).config
        yield* cluster.advance(`${heartbeatIntervalMillis + 80} millis`)
        assert.isTrue(isCaughtUp(cluster, behind, leader))
      })
  )
}

{
  /** How far the leader has sent the snapshot, and how far the follower has acknowledged it. */
  const flow = {
    sentTo: 0,
    wanted: 0,
    mostUnderWay: 0,
    chunks: 0,
    largestChunk: 0,
    /** The number that each node has received. */
    heartbeats: new Map<NodeId, number>()
  }

  clusterTest(
    "a large snapshot is sent in a few bounded chunks at a time, without an election",
    {
      size: 3,
      network: big.network,
      config: {
        snapshotEveryEntries: 40,
        snapshotAtLeastBytes: 64 * 1024 * 1024,
        snapshotTrailingEntries: 0,
        snapshotChunkBytes: 64 * 1024
      },
      trace: false,
      observe: (nodeId) => ({
        onSend: (_to, message) => {
          if (message._tag !== "InstallSnapshot") return
          flow.chunks += 1
          flow.largestChunk = Math.max(flow.largestChunk, message.data.byteLength)
          flow.sentTo = Math.max(flow.sentTo, message.offset + message.data.byteLength)
          flow.mostUnderWay = Math.max(flow.mostUnderWay, flow.sentTo - flow.wanted)
        },
        onEvent: (event) => {
          if (event._tag !== "Received") return
          const { message } = event
          if (message._tag === "InstallSnapshotReply") flow.wanted = Math.max(flow.wanted, message.offset)
          if (message._tag === "AppendEntries")
            flow.heartbeats.set(nodeId, (flow.heartbeats.get(nodeId) ?? 0) + 1)
        }
      })
    },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, followers } = yield* elect(cluster)
        const [behind] = followers
        yield* cluster.kill(behind)
        const textBytes = Math.min(800_000, scaled(800_000, 100_000))
        for (let i = 0; i < 40; i++) yield* cluster.at(leader).Append({ text: "x".repeat(textBytes) })
        yield* cluster.until("the leader has compacted its log", () => baseOf(cluster, leader) >= 40)
        const { currentTerm } = cluster.state(leader)
        yield* cluster.start(behind)

        yield* cluster.advance("100 millis")
        while (!isCaughtUp(cluster, behind, leader)) {
          const before = flow.heartbeats.get(behind) ?? 0
          yield* cluster.advance("250 millis")
          assert.isAtLeast((flow.heartbeats.get(behind) ?? 0) - before, 2)
          assert.strictEqual(cluster.state(behind).role._tag, "Follower")
        }
        // The first of the forty entries is the leader's no-op.
        const sizeBytes = 39 * textBytes
        assert.isAtLeast(flow.chunks, sizeBytes / (64 * 1024))
        assert.isAtMost(flow.chunks, (1.1 * sizeBytes) / (64 * 1024))
        assert.strictEqual(flow.largestChunk, 64 * 1024)
        assert.isAtMost(flow.mostUnderWay, 16 * 64 * 1024)
        assert.strictEqual(cluster.state(behind).currentTerm, currentTerm)
        assert.deepStrictEqual(cluster.leaders(), [leader])
        assert.strictEqual((yield* journalOf(cluster, behind)).length, 40)
      })
  )
}

/** A machine without a state. */
class Echo extends StateMachine.Service<Echo>()("test/Echo", {
  state: {
    snapshot: () => [],
    restore: () => ({ add: () => undefined, finish: () => null })
  },
  initial: () => null,
  commands: {
    Append: {
      payload: { text: Schema.String },
      success: Schema.String,
      apply: (state, { text }) => ({ state, success: text })
    }
  }
}) {}

clusterTestOf(Echo)(
  "a follower catches up with an empty snapshot",
  { size: 3, config: often, network: { ...LinkFaults.reliable, requestLoss: 0.3 } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const behind = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.kill(behind)
      for (let i = 0; i < 8; i++) yield* cluster.at(yield* cluster.awaitLeader()).Append({ text: `${i}` })
      yield* cluster.start(behind)
      yield* cluster.until("it has caught up", () => cluster.appliedIndex(behind) >= 8)
    })
)

{
  const sent = new Set<string>()

  clusterTest(
    "a leader that takes a newer snapshot during a transfer continues with the older one",
    {
      size: 3,
      ...big,
      observe: () => ({
        onSend: (_to, message) => {
          if (message._tag === "InstallSnapshot") sent.add(message.snapshot.id)
        }
      })
    },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, behind } = yield* leaveBehind(cluster, 1500)
        yield* cluster.start(behind)
        yield* cluster.until("some of it is sent", () => installBytes(cluster) > 30_000)
        const first = cluster.state(leader).snapshot!.lastIndex
        yield* proposeMany(cluster, 25, leader)
        yield* cluster.until("there is a newer one", () => cluster.state(leader).snapshot!.lastIndex > first)
        assert.isBelow(cluster.appliedIndex(behind), first)
        yield* catchesUp(cluster, behind, leader)
        assert.strictEqual(sent.size, 1)
        // The snapshot is no longer needed: the next one removes all kept entries.
        yield* proposeMany(cluster, 45, leader)
        yield* cluster.until("the log is short again", () => baseOf(cluster, leader) > first + 20)
        assert.deepStrictEqual(cluster.leaders(), [leader])
      })
  )
}

{
  const sent = new Set<string>()

  clusterTest(
    "a follower that returns long after its transfer began receives the newest snapshot",
    {
      size: 3,
      ...big,
      startDown: true,
      observe: () => ({
        onSend: (to, message) => {
          if (message._tag === "InstallSnapshot") sent.add(`${to} ${message.snapshot.lastIndex}`)
        }
      })
    },
    (cluster) =>
      Effect.gen(function* () {
        const [one, other, behind] = cluster.nodeIds as [NodeId, NodeId, NodeId]
        for (const nodeId of [one, other]) yield* cluster.start(nodeId)
        const leader = yield* cluster.awaitLeader()
        yield* proposeMany(cluster, 30, leader)
        yield* cluster.until("the leader sends a snapshot", () => sent.size > 0)
        const first = cluster.state(leader).snapshot!.lastIndex
        yield* proposeMany(cluster, 30, leader)
        yield* cluster.until("the log begins later", () => baseOf(cluster, leader) > first)
        yield* cluster.advance("31 seconds")
        sent.clear()
        yield* cluster.start(behind)
        yield* catchesUp(cluster, behind, leader)
        assert.deepStrictEqual([...sent], [`${behind} ${cluster.state(leader).snapshot!.lastIndex}`])
      })
  )
}
