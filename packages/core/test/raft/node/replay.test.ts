/** A cluster serves while one of its nodes still loads its state after a restart. */
import { assert } from "@effect/vitest"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import * as Effect from "effect/Effect"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { proposeMany } from "../../support/SnapshotKit.ts"

/** n1 is the first in the order of successors. */
const [n1, n2, n3] = [NodeId.make("n1"), NodeId.make("n2"), NodeId.make("n3")] as const

/** Runs `body` while n2 leads, and n1 has the whole log but needs a minute to read its snapshot. */
const whileReplaying = <E>(name: string, body: (cluster: JournalCluster) => Effect.Effect<void, E>) => {
  const disk = MemoryDisk.make()
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      const reader = Effect.delay(store.snapshots.reader, owner.nodeId === n1 ? "1 minute" : 0)
      return { ...store, snapshots: { ...store.snapshots, reader } }
    })
  const config = { snapshotEveryEntries: 5, electionTimeoutMillis: 500 }
  clusterTest(name, { size: 3, config, notifyLost: true, disk: { ...disk, storage: { open } } }, (cluster) =>
    Effect.gen(function* () {
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership({ to: n2 }))
      yield* proposeMany(cluster, 8, n2)
      yield* cluster.advance("1 second")
      yield* cluster.restart(n1)
      yield* cluster.advance("1 second")
      assert.strictEqual(cluster.state(n1).log.lastIndex, cluster.state(n2).log.lastIndex)
      yield* body(cluster)
    })
  )
}

const servesWithin = (cluster: JournalCluster, millis: number) =>
  Effect.asVoid(cluster.drive(cluster.methods(n3).Append({ text: "served" }), { within: millis }))

whileReplaying("after the loss of the leader, the node that can serve is elected at once", (cluster) =>
  Effect.gen(function* () {
    const { currentTerm } = cluster.state(n2)
    yield* cluster.kill(n2)
    assert.strictEqual(yield* cluster.awaitLeader({ within: "100 millis" }), n3)
    assert.strictEqual(cluster.state(n3).currentTerm, currentTerm + 1)
    yield* servesWithin(cluster, 100)
  })
)

whileReplaying("a transfer without a target goes to the node that can serve", (cluster) =>
  Effect.gen(function* () {
    assert.strictEqual(yield* cluster.drive(cluster.node(n2).transferLeadership()), n3)
  })
)

whileReplaying("a replaying node with the newest log is elected, and then transfers leadership", (cluster) =>
  Effect.gen(function* () {
    yield* cluster.kill(n3)
    yield* cluster.at(n2).Append({ text: "only on n1 and n2" })
    yield* cluster.kill(n2)
    yield* cluster.start(n3)
    yield* cluster.until("n3 leads", () => cluster.leaders().includes(n3), { within: "1500 millis" })
    yield* servesWithin(cluster, 100)
    assert.include(yield* cluster.read((journal) => journal.slice(), n3), "only on n1 and n2")
  })
)
