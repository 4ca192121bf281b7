/** Helpers for the snapshot tests on clusters. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { IoFailed, StorageError } from "../../src/RaftStorage.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import type { FaultyDisk } from "@effect-raft/testing/internal/disk/FaultyDisk"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import type { JournalCluster } from "../../../../tests/support/ClusterTest.ts"

/** A snapshot every five entries, and no trailing entries. */
export const often = { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 }

/** Disks on which the nodes in `full` can write their logs, but no snapshots. */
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
            // A writer that fails while it opens has reserved its file already.
            writer: (options) =>
              Effect.tap(store.snapshots.writer(options), () =>
                full.has(owner.nodeId) ? Effect.fail(new StorageError({ reason })) : Effect.void
              )
          }
        }))
    }
  }
}

export const elect = (cluster: JournalCluster) =>
  Effect.map(cluster.awaitLeader(), (leader) => ({
    leader,
    followers: cluster.nodeIds.filter((nodeId) => nodeId !== leader) as [NodeId, NodeId]
  }))

export const proposeMany = (cluster: JournalCluster, count: number, at: NodeId) =>
  Effect.gen(function* () {
    for (let i = 0; i < count; i++) yield* cluster.at(at).Append({ text: `command ${i}` })
  })

/** The state of a node's machine. */
export const journalOf = (cluster: JournalCluster, nodeId: NodeId) =>
  cluster.node(nodeId).read((journal) => journal, { consistency: "stale" })

export const baseOf = (cluster: JournalCluster, nodeId: NodeId) => cluster.state(nodeId).log.base.index

export const isCaughtUp = (cluster: JournalCluster, nodeId: NodeId, leader: NodeId) =>
  cluster.appliedIndex(nodeId) === cluster.state(leader).log.lastIndex

/** Waits until `nodeId` has everything that `leader` has, and compares their states. */
export const catchesUp = (cluster: JournalCluster, nodeId: NodeId, leader: NodeId) =>
  Effect.gen(function* () {
    yield* cluster.until(`${nodeId} has caught up`, () => isCaughtUp(cluster, nodeId, leader))
    assert.deepStrictEqual(yield* journalOf(cluster, nodeId), yield* journalOf(cluster, leader))
  })
