/**
 * Tests that a cluster keeps serving while one node is _replaying_: it has restarted and has the whole log,
 * but its state machine is still loading. Such a node could win an election, but could then answer no call,
 * so the leadership should go to another node (`consensus/Replay`).
 *
 * The three nodes are real, and run on virtual time. Their simulated disk makes n1 slow to read its snapshot.
 */
import { assert } from "@effect/vitest"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import * as Effect from "effect/Effect"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { proposeMany } from "../../support/SnapshotKit.ts"

/** Voters succeed a leader in the order of their ids, so n1 would take over if it were not replaying. */
const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")

/** A disk on which n1 needs a minute to begin reading a snapshot. */
const makeDiskWithSlowSnapshotAtN1 = () => {
  const disk = MemoryDisk.make()
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      const reader = Effect.delay(store.snapshots.reader, owner.nodeId === n1 ? "1 minute" : 0)
      return { ...store, snapshots: { ...store.snapshots, reader } }
    })
  return { ...disk, storage: { open } }
}

/** Declares a test whose `body` begins while n2 leads, n3 follows, and n1 is replaying. */
const whileReplaying = <E>(name: string, body: (cluster: JournalCluster) => Effect.Effect<void, E>) => {
  const disk = makeDiskWithSlowSnapshotAtN1()
  const config = { snapshotEveryEntries: 5, snapshotTrailingEntries: 0, electionTimeoutMillis: 500 }
  clusterTest(name, { size: 3, config, notifyLost: true, disk }, (cluster) =>
    Effect.gen(function* () {
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership({ to: n2 }))
      // A start ends only when the node has loaded its own snapshot, so n1 gets the leader's instead. Eight
      // commands are enough for the others to take one, and to compact the entries that n1 has missed.
      yield* cluster.stop(n1)
      yield* proposeMany(cluster, 8, n2)
      yield* cluster.advance("1 second")
      yield* cluster.start(n1)
      yield* cluster.advance("1 second")
      assert.strictEqual(cluster.state(n1).log.lastIndex, cluster.state(n2).log.lastIndex)
      assert.isBelow(cluster.appliedIndex(n1), cluster.state(n1).log.base.index)
      yield* body(cluster)
    })
  )
}

/** Fails the test unless a command through n3 is answered within `millis`. */
const expectServedWithin = (cluster: JournalCluster, millis: number) =>
  Effect.asVoid(cluster.drive(cluster.methods(n3).Append({ text: "served" }), { within: millis }))

whileReplaying("when the leader crashes, the follower that is not replaying is elected at once", (cluster) =>
  Effect.gen(function* () {
    const { currentTerm } = cluster.state(n2)
    yield* cluster.kill(n2)
    assert.strictEqual(yield* cluster.awaitLeader({ within: "100 millis" }), n3)
    assert.strictEqual(cluster.state(n3).currentTerm, currentTerm + 1)
    yield* expectServedWithin(cluster, 100)
  })
)

whileReplaying("a transfer without a target goes to the follower that is not replaying", (cluster) =>
  Effect.gen(function* () {
    assert.strictEqual(yield* cluster.drive(cluster.node(n2).transferLeadership()), n3)
  })
)

whileReplaying("a replaying node with the newest log is elected, and then transfers leadership", (cluster) =>
  Effect.gen(function* () {
    // n3 misses an entry, and then the leader crashes.
    yield* cluster.kill(n3)
    yield* cluster.at(n2).Append({ text: "only on n1 and n2" })
    yield* cluster.kill(n2)

    // n3 can only get that entry, and so become the leader, if n1 leads first.
    yield* cluster.start(n3)
    yield* cluster.until("n3 leads", () => cluster.leaders().includes(n3), { within: "1500 millis" })
    yield* expectServedWithin(cluster, 100)
    assert.include(yield* cluster.read((journal) => journal.slice(), n3), "only on n1 and n2")
  })
)
