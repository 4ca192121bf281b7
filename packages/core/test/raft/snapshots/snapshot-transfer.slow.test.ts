/**
 * Tests how a leader sends its snapshot to a follower that is far behind: in chunks of a bounded size,
 * without delaying the other nodes, and despite crashes and full disks.
 *
 * The nodes are real, but their network, disks and clock are simulated. Their state machine is `Journal`, a
 * list of texts, unless a test says otherwise. The leader's no-op has index 1, so the first command has index 2.
 *
 * From `SnapshotKit`: `baseOf` is the index up to which a node has compacted its log, `journalOf` is the list
 * that it has applied, and `proposeMany` appends a number of short texts.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Term from "../../../src/internal/raft/model/Term.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import {
  type ClusterOptions,
  clusterTest,
  clusterTestOf,
  type JournalCluster
} from "../../../../../tests/support/ClusterTest.ts"
import * as FakeNode from "../../support/FakeNode.ts"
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

/**
 * Options with which a transfer takes long enough for a test to interfere: a snapshot every 20 entries,
 * chunks of 1000 bytes, and a delay of 5 ms in each direction.
 */
const slowTransfer = {
  config: { snapshotEveryEntries: 20, snapshotTrailingEntries: 0, snapshotChunkBytes: 1000 },
  network: {
    ...LinkFaults.reliable,
    requestDelayMillis: [5, 5],
    replyDelayMillis: [5, 5],
    inOrder: true
  } satisfies LinkFaults.LinkSettings
}

/**
 * Kills the follower `behind`, and writes 20 commands, so that it needs a snapshot of about `snapshotBytes`.
 * The network's traffic is counted anew from then on.
 */
const leaveBehind = (cluster: JournalCluster, { snapshotBytes }: { readonly snapshotBytes: number }) =>
  Effect.gen(function* () {
    const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
    const [behind, other] = followers
    yield* cluster.kill(behind)
    const text = "x".repeat(snapshotBytes / 20)
    for (let i = 0; i < 20; i++) yield* cluster.at(leader).Append({ text })
    yield* cluster.until("the leader has compacted its log", () => baseOf(cluster, leader) >= 20)
    cluster.network.resetTraffic()
    return { leader, behind, other }
  })

/** The total size of the `InstallSnapshot` messages that have been sent since `leaveBehind`. */
const sentSnapshotBytes = (cluster: JournalCluster) =>
  cluster.network.traffic({ tag: "InstallSnapshot" }).bytes

/**
 * The unit of the allowances for such traffic. A message is a little larger: with a chunk of `slowTransfer`
 * and the snapshot's metadata, the simulated network counts about 1600 bytes.
 */
const allowanceBytes = 1300

/** Starts two nodes of a cluster with `startDown`, and waits for their leader. `behind` has never started. */
const startAllButOne = Effect.fnUntraced(function* (cluster: JournalCluster) {
  const [first, second, behind] = cluster.nodeIds as [NodeId, NodeId, NodeId]
  for (const nodeId of [first, second]) yield* cluster.start(nodeId)
  return { leader: yield* cluster.awaitLeader(), behind }
})

/** The cluster option through which a test sees what each node sends and receives. */
type Observe = NonNullable<ClusterOptions["observe"]>

/**
 * Returns an `observe` option, and the growing list of the chunks that are sent in the cluster that has it.
 */
const recordChunks = () => {
  const chunks: Array<{ to: NodeId; snapshotId: string; lastIndex: number; offset: number }> = []
  const observe: Observe = () => ({
    onSend: (to, message) => {
      if (message._tag !== "InstallSnapshot") return
      const { offset, snapshot } = message
      chunks.push({ to, snapshotId: snapshot.id, lastIndex: snapshot.lastIndex, offset })
    }
  })
  return { chunks, observe }
}

/** Returns an `observe` option, and the `flow` in which it keeps the statistics of a single transfer. */
const measureFlow = () => {
  const flow = {
    /** The offset up to which the leader has sent the snapshot. */
    sentBytes: 0,
    /** The offset up to which the follower has acknowledged it. */
    ackedBytes: 0,
    maxInFlightBytes: 0,
    chunks: 0,
    largestChunkBytes: 0,
    /** How many `AppendEntries` each node has received. */
    heartbeats: new Map<NodeId, number>()
  }
  const observe: Observe = (nodeId) => ({
    onSend: (_to, message) => {
      if (message._tag !== "InstallSnapshot") return
      flow.chunks += 1
      flow.largestChunkBytes = Math.max(flow.largestChunkBytes, message.data.byteLength)
      flow.sentBytes = Math.max(flow.sentBytes, message.offset + message.data.byteLength)
      flow.maxInFlightBytes = Math.max(flow.maxInFlightBytes, flow.sentBytes - flow.ackedBytes)
    },
    onEvent: (event) => {
      if (event._tag !== "Received") return
      const { message } = event
      if (message._tag === "InstallSnapshotReply") flow.ackedBytes = Math.max(flow.ackedBytes, message.offset)
      if (message._tag === "AppendEntries")
        flow.heartbeats.set(nodeId, (flow.heartbeats.get(nodeId) ?? 0) + 1)
    }
  })
  return { flow, observe }
}

describe("a large snapshot", () => {
  const chunkBytes = 64 * 1024
  /** The most chunks that may be in flight (see `SnapshotWindow`). */
  const windowChunks = 16
  const fullTextBytes = 800_000
  const textBytes = Math.min(fullTextBytes, scaled(fullTextBytes, 100_000))
  /**
   * A scaled-down snapshot gets a slower network, so that its transfer still lasts for several heartbeats.
   */
  const delayMillis = Math.round((5 * fullTextBytes) / textBytes)
  const { flow, observe } = measureFlow()

  clusterTest(
    "a large snapshot is sent in a few bounded chunks at a time, without an election",
    {
      size: 3,
      network: {
        ...slowTransfer.network,
        requestDelayMillis: [delayMillis, delayMillis],
        replyDelayMillis: [delayMillis, delayMillis]
      },
      config: {
        snapshotEveryEntries: 40,
        // More than the test writes, so that the log's size causes no earlier snapshot.
        snapshotAtLeastBytes: 64 * 1024 * 1024,
        snapshotTrailingEntries: 0,
        snapshotChunkBytes: chunkBytes
      },
      trace: false,
      observe
    },
    (cluster) =>
      Effect.gen(function* () {
        // A follower misses 40 commands, which make a snapshot of up to 32 MB.
        const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
        const [behind] = followers
        yield* cluster.kill(behind)
        for (let i = 0; i < 40; i++) yield* cluster.at(leader).Append({ text: "x".repeat(textBytes) })
        yield* cluster.until("the leader has compacted its log", () => baseOf(cluster, leader) >= 40)
        const { currentTerm } = cluster.state(leader)
        yield* cluster.start(behind)

        // Throughout the transfer, it keeps getting a heartbeat every 100 ms, and so stays a follower.
        yield* cluster.advance("100 millis")
        assert.isFalse(isCaughtUp(cluster, behind, leader), "the transfer has ended before the first check")
        while (!isCaughtUp(cluster, behind, leader)) {
          const before = flow.heartbeats.get(behind) ?? 0
          yield* cluster.advance("250 millis")
          assert.isAtLeast((flow.heartbeats.get(behind) ?? 0) - before, 2)
          assert.strictEqual(cluster.state(behind).role._tag, "Follower")
        }

        // The snapshot covers 40 entries, of which the first is the no-op. At most a tenth was sent twice.
        const sizeBytes = 39 * textBytes
        assert.isAtLeast(flow.chunks, sizeBytes / chunkBytes)
        assert.isAtMost(flow.chunks, (1.1 * sizeBytes) / chunkBytes)
        assert.strictEqual(flow.largestChunkBytes, chunkBytes)
        assert.isAtMost(flow.maxInFlightBytes, windowChunks * chunkBytes)
        assert.strictEqual(cluster.state(behind).currentTerm, currentTerm)
        assert.deepStrictEqual(cluster.leaders(), [leader])
        assert.strictEqual((yield* journalOf(cluster, behind)).length, 40)
      })
  )
})

describe("a newer snapshot during a transfer", () => {
  const { chunks, observe } = recordChunks()

  clusterTest(
    "a leader that takes a newer snapshot during a transfer continues with the older one",
    { size: 3, ...slowTransfer, observe },
    (cluster) =>
      Effect.gen(function* () {
        // The transfer of a snapshot of 1.5 MB begins.
        const { leader, behind } = yield* leaveBehind(cluster, { snapshotBytes: 1_500_000 })
        yield* cluster.start(behind)
        yield* cluster.until("some of it is sent", () => sentSnapshotBytes(cluster) > 30_000)
        const firstSnapshotIndex = cluster.state(leader).snapshot!.lastIndex

        // Before it ends, the leader takes its next snapshot. It never sends that one.
        yield* proposeMany(cluster, 25, leader)
        yield* cluster.until(
          "there is a newer one",
          () => cluster.state(leader).snapshot!.lastIndex > firstSnapshotIndex
        )
        assert.isBelow(cluster.appliedIndex(behind), firstSnapshotIndex)
        yield* assertCatchesUp(cluster, behind, leader)
        const sentSnapshotIds = new Set(chunks.map(({ snapshotId }) => snapshotId))
        assert.strictEqual(sentSnapshotIds.size, 1)

        // The follower no longer needs the entries after the first snapshot, so the leader compacts them.
        yield* proposeMany(cluster, 45, leader)
        yield* cluster.until(
          "the log is short again",
          () => baseOf(cluster, leader) > firstSnapshotIndex + 20
        )
        assert.deepStrictEqual(cluster.leaders(), [leader])
      })
  )
})

describe("a transfer that the leader has given up", () => {
  const { chunks, observe } = recordChunks()

  clusterTest(
    "a follower that returns long after its transfer began receives the newest snapshot",
    { size: 3, ...slowTransfer, startDown: true, observe },
    (cluster) =>
      Effect.gen(function* () {
        // Two nodes elect a leader and compact their logs, while the third has never started.
        const { leader, behind } = yield* startAllButOne(cluster)
        yield* proposeMany(cluster, 30, leader)
        yield* cluster.until("the leader sends a snapshot", () => chunks.length > 0)
        const firstSnapshotIndex = cluster.state(leader).snapshot!.lastIndex

        // The leader compacts its log again. The follower stays down for more than 60 election timeouts of
        // 500 ms, after which the leader gives up its transfer.
        yield* proposeMany(cluster, 30, leader)
        yield* cluster.until("the log begins later", () => baseOf(cluster, leader) > firstSnapshotIndex)
        yield* cluster.advance("31 seconds")

        const chunksBeforeReturn = chunks.length
        yield* cluster.start(behind)
        yield* assertCatchesUp(cluster, behind, leader)
        const newestIndex = cluster.state(leader).snapshot!.lastIndex
        const chunksAfterReturn = chunks.slice(chunksBeforeReturn)
        assert.isNotEmpty(chunksAfterReturn)
        for (const chunk of chunksAfterReturn) assert.include(chunk, { to: behind, lastIndex: newestIndex })
      })
  )
})

describe("a follower that is down, or has no space", () => {
  /** The nodes that have no space for a snapshot in the next test. */
  const nodesWithFullDisk = new Set<string>()

  clusterTest(
    "a follower without space for its leader's snapshot keeps running and voting, and gets it when there is space",
    { size: 3, ...slowTransfer, disk: disksWithoutSpace(nodesWithFullDisk) },
    (cluster) =>
      Effect.gen(function* () {
        const { leader, behind, other } = yield* leaveBehind(cluster, { snapshotBytes: 50_000 })
        nodesWithFullDisk.add(behind)
        yield* cluster.start(behind)
        yield* cluster.advance("15 seconds")
        assert.strictEqual(cluster.appliedIndex(behind), 0)

        // With the other follower down, an election succeeds only if this one still votes.
        yield* cluster.kill(other)
        yield* cluster.kill(leader)
        yield* cluster.start(leader)
        yield* cluster.awaitLeader()

        // Free the disk, and wait for the follower's backoff after its failed writes to end.
        nodesWithFullDisk.clear()
        yield* cluster.advance("30 seconds")
        yield* assertCatchesUp(cluster, behind, leader)
      })
  )

  // The follower crashes when the traffic, which includes each message's metadata, has reached half the
  // snapshot's size. `fate` is what the crash does to the part that the follower has written, but not
  // fsynced. `maxTimesSent` bounds the total traffic, in snapshot sizes.
  for (const { fate, startsOver, maxTimesSent, result } of [
    {
      fate: "Kept",
      startsOver: false,
      maxTimesSent: 1.45,
      result: "resumes the transfer if its half survives"
    },
    { fate: "Lost", startsOver: true, maxTimesSent: 2, result: "starts over if its half is lost" }
  ] as const) {
    const { chunks, observe } = recordChunks()

    clusterTest(
      `a follower that crashes halfway through a snapshot ${result}, and the others are not slowed`,
      { size: 3, ...slowTransfer, observe },
      (cluster) =>
        Effect.gen(function* () {
          const snapshotBytes = 200_000
          const { leader, behind, other } = yield* leaveBehind(cluster, { snapshotBytes })
          yield* cluster.start(behind)
          yield* cluster.until(
            "the traffic is half its size",
            () => sentSnapshotBytes(cluster) > snapshotBytes / 2
          )
          assert.isBelow(cluster.appliedIndex(behind), 5)
          yield* cluster.kill(behind, fate)

          // While it is down, the others commit each command within three round trips, and little is sent to
          // it.
          const sentBeforeCrash = sentSnapshotBytes(cluster)
          for (let i = 0; i < 5; i++) {
            yield* cluster.drive(cluster.methods(leader).Append({ text: `meanwhile ${i}` }), {
              within: "30 millis"
            })
          }
          yield* cluster.advance("2 seconds")
          assert.deepStrictEqual(cluster.leaders(), [leader])
          // That is the no-op, the 20 commands of `leaveBehind`, and these five.
          assert.isAtLeast(cluster.appliedIndex(other), 26)
          assert.isBelow(sentSnapshotBytes(cluster) - sentBeforeCrash, 20 * allowanceBytes)

          // It restarts and catches up. Only if it starts over does it need the first chunk again.
          const chunksBeforeRestart = chunks.length
          yield* cluster.start(behind)
          yield* assertCatchesUp(cluster, behind, leader)
          const isFirstChunkResent = chunks.slice(chunksBeforeRestart).some(({ offset }) => offset === 0)
          assert.strictEqual(isFirstChunkResent, startsOver)
          // The bound has an allowance for chunks that were sent in vain.
          assert.isBelow(sentSnapshotBytes(cluster), maxTimesSent * snapshotBytes + 40 * allowanceBytes)
        })
    )
  }

  // The follower returns at several moments, which are spread over one election timeout.
  for (const awayMillis of [1100, 1200, 1300, 1400, 1500]) {
    const { chunks, observe } = recordChunks()

    clusterTest(
      `a leader sends one chunk to a follower that is down, and the rest when it answers after ${awayMillis} ms`,
      { size: 3, ...slowTransfer, startDown: true, observe },
      (cluster) =>
        Effect.gen(function* () {
          // Two nodes elect a leader and compact their logs, while the third has never started.
          const { leader, behind } = yield* startAllButOne(cluster)
          for (let i = 0; i < 20; i++) yield* cluster.at(leader).Append({ text: "x".repeat(500) })
          yield* cluster.until("the leader sends a snapshot", () => chunks.length > 0)
          yield* cluster.advance(`${awayMillis} millis`)
          assert.lengthOf(chunks, 1)

          // The next heartbeat finds the follower, and eight round trips of 10 ms later it has everything.
          yield* cluster.start(behind)
          const { heartbeatIntervalMillis } = cluster.state(leader).config
          yield* cluster.advance(`${heartbeatIntervalMillis + 8 * 10} millis`)
          assert.isTrue(isCaughtUp(cluster, behind, leader))
        })
    )
  }
})

describe("unusual snapshots", () => {
  clusterTest(
    "a follower that gets a snapshot older than its log acknowledges it, and keeps its log and its state",
    { size: 3, config: { preVote: false } },
    (cluster) =>
      Effect.gen(function* () {
        // The follower applies the no-op and eight commands, and is then left alone.
        const { leader, followers } = yield* awaitLeaderAndFollowers(cluster)
        const [follower, otherFollower] = followers
        yield* proposeMany(cluster, 8, leader)
        yield* cluster.until(
          "the follower has applied all commands",
          () => cluster.appliedIndex(follower) === 9
        )
        yield* cluster.kill(otherFollower)
        yield* cluster.kill(leader)
        const { log, commitIndex, currentTerm, membership } = cluster.state(follower)
        const journal = yield* journalOf(cluster, follower)

        // A fake takes the leader's place, and sends the snapshot of an empty journal that ends at index 4.
        const fake = yield* FakeNode.start(cluster, leader)
        const emptyJournal = new TextEncoder().encode("[]")
        const lastIndex = LogIndex.plus(LogIndex.zero, 4)
        fake.send(follower, {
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
          sizeBytes: emptyJournal.byteLength,
          offset: 0,
          data: emptyJournal
        })
        yield* cluster.advance("20 millis")

        const after = cluster.state(follower)
        assert.deepStrictEqual(
          [after.log.base, after.log.lastIndex, after.commitIndex],
          [log.base, log.lastIndex, commitIndex]
        )
        assert.deepStrictEqual(yield* journalOf(cluster, follower), journal)
        const acknowledgedIndexes = fake.received.flatMap((message) =>
          message._tag === "InstallSnapshotReply" ? [Number(message.matchIndex)] : []
        )
        assert.deepStrictEqual(acknowledgedIndexes, [4])
      })
  )

  /** A state machine without a state, whose snapshots have no bytes. */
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
    "a follower catches up from a snapshot of zero bytes, although messages get lost",
    { size: 3, config: frequentSnapshots, network: { ...LinkFaults.reliable, requestLoss: 0.3 } },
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
})
