/**
 * Tests `RaftNode.takeSnapshot`. The nodes are real, but their network, disks and clock are simulated. Their
 * state machine is `Journal`, a list of texts. The leader's no-op has index 1, so the nth command has index n + 1.
 * Unless a test sets `frequentSnapshots`, it has too few commands for a snapshot to be due.
 */
import { assert, describe, it } from "@effect/vitest"
import type { FaultyDisk } from "@effect-raft/testing/internal/disk/FaultyDisk"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as RaftMetrics from "../../../src/internal/raft/trace/RaftMetrics.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import {
  assertCatchesUp,
  awaitLeaderAndFollowers,
  baseOf,
  disksWithoutSpace,
  frequentSnapshots,
  proposeMany
} from "../../support/SnapshotKit.ts"

/**
 * Disks for one test. A node's own snapshots are counted in `attempts`, wait while `gate` is closed, and then
 * fail if the node is in `full`.
 */
const makeDisks = () => {
  const control = { full: new Set<string>(), gate: Latch.makeUnsafe(true), attempts: 0 }
  const inner = disksWithoutSpace(control.full)
  const withGate = (store: Effect.Success<ReturnType<typeof inner.storage.open>>): typeof store => ({
    ...store,
    snapshots: {
      ...store.snapshots,
      writer: (options) =>
        Effect.suspend(() => {
          if (options.purpose !== "Take") return store.snapshots.writer(options)
          control.attempts += 1
          return control.gate.whenOpen(store.snapshots.writer(options))
        })
    }
  })
  const disk: FaultyDisk = {
    ...inner,
    storage: { open: (owner) => Effect.map(inner.storage.open(owner), withGate) }
  }
  return { control, disk }
}

/** A test on a single node, n1, that has applied three commands, and so the index 4. */
const soleNodeTest = <E>(
  name: string,
  body: (cluster: JournalCluster, control: ReturnType<typeof makeDisks>["control"]) => Effect.Effect<void, E>
) => {
  const { control, disk } = makeDisks()
  clusterTest(name, { size: 1, disk }, (cluster) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) =>
      Effect.andThen(proposeMany(cluster, 3, leader), body(cluster, control))
    )
  )
}

const take = (cluster: JournalCluster, nodeId = "n1") => cluster.drive(cluster.node(nodeId).takeSnapshot)

const expectRefusal = (cluster: JournalCluster, nodeId = "n1") =>
  cluster.drive(Effect.flip(cluster.node(nodeId).takeSnapshot))

const beginTaking = (cluster: JournalCluster) =>
  Effect.forkChild(cluster.node("n1").takeSnapshot, { startImmediately: true })

const durableIndexOf = (cluster: JournalCluster, nodeId = "n1") =>
  Effect.map(cluster.disk.durable(cluster.ownerOf(nodeId)), ({ snapshot }) => snapshot?.lastIndex)

const failingGauge = Effect.map(
  Metric.value(Metric.withAttributes(RaftMetrics.snapshotFailing, { node: "n1", group: "default" })),
  ({ value }) => value
)

clusterTest("a leader and an isolated follower each take a snapshot of their own", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const { followers, leader } = yield* awaitLeaderAndFollowers(cluster)
    const [follower, bystander] = followers
    yield* proposeMany(cluster, 3, leader)
    yield* assertCatchesUp(cluster, follower, leader)
    cluster.network.isolate(follower)
    yield* cluster.advance("10 seconds")

    for (const nodeId of [leader, follower]) {
      assert.strictEqual(yield* take(cluster, nodeId), 4)
      assert.strictEqual(yield* durableIndexOf(cluster, nodeId), 4)
      yield* cluster.until("its log is compacted", () => baseOf(cluster, nodeId) === 4)
    }
    assert.isUndefined(yield* durableIndexOf(cluster, bystander))
  })
)

it.effect("a node in memory takes a snapshot right after its start, while the TestClock stands still", () =>
  Effect.gen(function* () {
    const node = yield* RaftNode
    const index = yield* node.takeSnapshot
    assert.isAtLeast(index, 1)
    yield* Journal.use(({ Append }) => Append({ text: "next" }))
    assert.isAbove(yield* node.takeSnapshot, index)
  }).pipe(
    Effect.provide(
      Layer.provide(Journal.layer({ nodeId: "n1", members: { n1: "memory:1" } }), [
        RaftTransport.layerMemory,
        RaftStorage.layerMemory
      ])
    )
  )
)

soleNodeTest("nothing is written if the newest snapshot covers all applied entries", (cluster, control) =>
  Effect.gen(function* () {
    assert.deepStrictEqual([yield* take(cluster), yield* take(cluster)], [4, 4])
    assert.strictEqual(control.attempts, 1)
  })
)

describe("while a snapshot is being written", () => {
  soleNodeTest("later calls share one more snapshot, which has the newer entries", (cluster, control) =>
    Effect.gen(function* () {
      yield* control.gate.close
      const first = yield* beginTaking(cluster)
      yield* cluster.until("the write has begun", () => control.attempts === 1)
      yield* cluster.at().Append({ text: "meanwhile" })
      const later = yield* Effect.replicateEffect(beginTaking(cluster), 3)
      yield* cluster.advance("1 minute")
      assert.isUndefined(first.pollUnsafe())

      yield* control.gate.open
      assert.deepStrictEqual(yield* cluster.drive(Fiber.joinAll([first, ...later])), [4, 5, 5, 5])
      assert.strictEqual(control.attempts, 2)
    })
  )

  soleNodeTest("a caller that leaves does not cancel the snapshot", (cluster, control) =>
    Effect.gen(function* () {
      yield* control.gate.close
      const call = yield* beginTaking(cluster)
      yield* cluster.until("the write has begun", () => control.attempts === 1)
      yield* Fiber.interrupt(call)
      yield* control.gate.open
      yield* cluster.until("the log is compacted", () => baseOf(cluster, cluster.nodeIds[0]!) === 4)
    })
  )

  soleNodeTest("a node that stops fails the waiting calls, and later ones", (cluster, control) =>
    Effect.gen(function* () {
      const node = cluster.node("n1")
      yield* control.gate.close
      const writing = yield* beginTaking(cluster)
      yield* cluster.until("the write has begun", () => control.attempts === 1)
      const queued = yield* beginTaking(cluster)
      yield* cluster.kill("n1")
      for (const call of [Fiber.join(writing), Fiber.join(queued), node.takeSnapshot])
        assert.strictEqual((yield* Effect.flip(call)).reason._tag, "NodeStopped")
    })
  )
})

describe("a full disk", () => {
  soleNodeTest("fails each call with its cause, and a success ends the failure at once", (cluster, control) =>
    Effect.gen(function* () {
      control.full.add("n1")
      // These calls don't advance the clock, so they would hang if they waited for a backoff.
      const { takeSnapshot } = cluster.node("n1")
      for (const attempts of [1, 2]) {
        const error = yield* Effect.flip(takeSnapshot)
        assert.deepInclude<object>(error.reason, { _tag: "SnapshotFailed", kind: "Storage" })
        assert.include(error.message, "the disk is full")
        assert.instanceOf(error.cause, RaftStorage.StorageError)
        assert.deepStrictEqual([control.attempts, yield* failingGauge], [attempts, 1])
      }

      control.full.clear()
      assert.strictEqual(yield* takeSnapshot, 4)
      assert.strictEqual(yield* failingGauge, 0)
    })
  )

  soleNodeTest(
    "has the node retry a failed call by itself, although no snapshot is due",
    (cluster, control) =>
      Effect.gen(function* () {
        yield* cluster.advance("5 seconds")
        control.full.add("n1")
        yield* expectRefusal(cluster)
        control.full.clear()
        // The first backoff is ten seconds.
        yield* cluster.advance("11 seconds")
        assert.deepStrictEqual([yield* durableIndexOf(cluster), yield* failingGauge], [4, 0])
      })
  )

  const { control, disk } = makeDisks()
  clusterTest(
    "does not delay a call with the backoff of a snapshot that was due",
    { size: 1, config: frequentSnapshots, disk },
    (cluster) =>
      Effect.gen(function* () {
        control.full.add("n1")
        yield* proposeMany(cluster, 6, yield* cluster.awaitLeader())
        yield* cluster.advance("1 second")
        assert.strictEqual(yield* failingGauge, 1)

        control.full.clear()
        assert.strictEqual(yield* cluster.node("n1").takeSnapshot, 7)
        assert.strictEqual(yield* failingGauge, 0)
      })
  )
})

describe("a node that has just started", () => {
  clusterTest("refuses if it has not applied any entry", { size: 3, startDown: true }, (cluster) =>
    Effect.gen(function* () {
      yield* cluster.start("n1")
      const { message, reason } = yield* expectRefusal(cluster)
      assert.strictEqual(reason._tag, "Lagging")
      assert.include(message, "has not applied any entry")
    })
  )

  clusterTest("takes no snapshot until it has compared its state with its peers", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const { followers, leader } = yield* awaitLeaderAndFollowers(cluster)
      const [follower] = followers
      yield* proposeMany(cluster, 3, leader)
      yield* cluster.advance("5 seconds")
      cluster.network.isolate(follower)
      yield* cluster.restart(follower)

      const { message, reason } = yield* expectRefusal(cluster, follower)
      assert.strictEqual(reason._tag, "Lagging")
      assert.include(message, "has not yet compared its state")
      assert.isUndefined(yield* durableIndexOf(cluster, follower))

      // This call begins before the comparison, and waits for it.
      cluster.network.heal()
      assert.isAtLeast(yield* take(cluster, follower), 4)
    })
  )
})
