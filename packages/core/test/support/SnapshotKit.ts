/** Helpers for the tests of snapshots and log compaction, on clusters of `Journal`, a list of texts. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { IoFailed, StorageError } from "../../src/RaftStorage.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import type { FaultyDisk } from "@effect-raft/testing/internal/disk/FaultyDisk"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import type { JournalCluster } from "../../../../tests/support/ClusterTest.ts"

/** A `config` with which a node takes a snapshot every five entries, and keeps no trailing entries. */
export const frequentSnapshots = { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 }

/**
 * Disks on which the nodes in `full` can write their logs, but no snapshots. The set is consulted for each
 * snapshot, so a test can fill a disk or free it by changing the set.
 */
export const disksWithoutSpace = (full: ReadonlySet<string>): FaultyDisk => {
  const disk = MemoryDisk.make()
  const reason = new IoFailed({ operation: "write", location: "part", detail: "the disk is full" })
  return {
    ...disk,
    storage: {
      open: (owner) =>
        Effect.map(disk.storage.open(owner), (store) => ({
          ...store,
          snapshots: {
            ...store.snapshots,
            // Open the real writer before failing, to imitate one that has already reserved its file by then.
            writer: (options) =>
              Effect.tap(store.snapshots.writer(options), () =>
                full.has(owner.nodeId) ? Effect.fail(new StorageError({ reason })) : Effect.void
              )
          }
        }))
    }
  }
}

/** Waits for the leader of a cluster of three nodes, and returns it with its two followers. */
export const awaitLeaderAndFollowers = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => ({
    leader,
    followers: cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
  }))

/** Appends "command 0", "command 1" and so on through a node, and waits for each to be applied. */
export const proposeMany = (cluster: JournalCluster, count: number, nodeId: NodeId) =>
  Effect.gen(function* () {
    for (let i = 0; i < count; i++) yield* cluster.at(nodeId).Append({ text: `command ${i}` })
  })

/** The texts that a node has applied so far. It is a stale read, so it needs no leader. */
export const journalOf = (cluster: JournalCluster, nodeId: NodeId) =>
  cluster.node(nodeId).read((journal) => journal, { consistency: "stale" })

/** The index just before the first entry that a node's log still has. It is 0 until the log is compacted. */
export const baseOf = (cluster: JournalCluster, nodeId: NodeId) => cluster.state(nodeId).log.base.index

/** Whether `nodeId` has applied the last entry of the leader's log. */
export const isCaughtUp = (cluster: JournalCluster, nodeId: NodeId, leader: NodeId) =>
  cluster.appliedIndex(nodeId) === cluster.state(leader).log.lastIndex

/** Waits until `nodeId` has everything that `leader` has, and asserts that their states are equal. */
export const assertCatchesUp = (cluster: JournalCluster, nodeId: NodeId, leader: NodeId) =>
  Effect.gen(function* () {
    yield* cluster.until(`${nodeId} has caught up`, () => isCaughtUp(cluster, nodeId, leader))
    assert.deepStrictEqual(yield* journalOf(cluster, nodeId), yield* journalOf(cluster, leader))
  })
