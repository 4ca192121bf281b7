/**
 * The stores of a simulated cluster. A fault may give a node an empty disk, and later one that it had before.
 * To Raft each store is a server of its own (docs/decisions/cluster-identity.md), so the checks find a
 * voter's disk by the store that the membership names.
 */
import { Configurations, LogIndex, Membership, Quorum, type RaftTrace } from "@effect-raft/core/unstable"
import type { NodeId, StoreId } from "@effect-raft/core/Identity"
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import type { AnyNodes } from "../cluster/Nodes.ts"
import type * as Coverage from "./Coverage.ts"

type Cluster = Pick<AnyNodes<unknown>, "nodeIds" | "ownerOf" | "state">

export class Stores {
  /** The disk of each store that has belonged to a cluster. */
  private readonly disks = new Map<StoreId, StoreOwner>()
  private emptyDisks = 0
  private committed: Membership.Configuration = { index: LogIndex.zero, membership: Membership.none }
  private readonly cluster: () => Cluster
  private readonly counters: Coverage.Counters

  constructor(cluster: () => Cluster, counters: Coverage.Counters) {
    this.cluster = cluster
    this.counters = counters
  }

  /** The disk with the store of a voter, whether its node has it now or not. */
  diskOf({ id, storeId }: Pick<Membership.Voter, "id" | "storeId">): StoreOwner {
    return (storeId && this.disks.get(storeId)) ?? this.cluster().ownerOf(id)
  }

  makeEmptyDisk(nodeId: NodeId): StoreOwner {
    return { ...this.cluster().ownerOf(nodeId), clusterName: `disk-${++this.emptyDisks}` }
  }

  /** The disks with data that a node has had, oldest first, with its current one. */
  disksOf(nodeId: NodeId): ReadonlyArray<StoreOwner> {
    return Array.from(this.disks.values()).filter((owner) => owner.nodeId === nodeId)
  }

  hasData(nodeId: NodeId): boolean {
    return this.disksOf(nodeId).includes(this.cluster().ownerOf(nodeId))
  }

  /**
   * Whether the nodes have a majority of the stores of the last committed configuration, and of all that may
   * follow it.
   */
  haveQuorum(): boolean {
    const { nodeIds, ownerOf, state } = this.cluster()
    const known = nodeIds
      .filter((nodeId) => this.hasData(nodeId))
      .flatMap((nodeId) =>
        Configurations.lastCommittedAndLater(state(nodeId).configurations, state(nodeId).commitIndex)
      )
      .filter(({ index }) => index > this.committed.index)
    const isMounted = (voter: Membership.Voter) => this.diskOf(voter) === ownerOf(voter.id)
    return [this.committed, ...known].every(({ membership }) =>
      Membership.votingSets(membership).every(
        (set) => set.filter(isMounted).length >= Quorum.majority(set.length)
      )
    )
  }

  /**
   * Calls `onSecondCluster` if a node takes part in a cluster that began with other stores than the first.
   */
  makeTracer(nodeId: NodeId, onSecondCluster: (what: string) => void): RaftTrace.RaftTracer {
    let disk: StoreOwner
    const record = ({ configurations: { first }, hasCluster, storeId }: ReturnType<Cluster["state"]>) => {
      if (!hasCluster || this.disks.has(storeId)) return
      const isBootstrap = first.membership.voters.some((voter) => voter.storeId === storeId)
      if (this.disksOf(nodeId).length > 0) {
        this.counters.wipedNodesAdded += 1
        if (isBootstrap) onSecondCluster(`${nodeId} lost its data and created a second cluster`)
      }
      if (this.disks.size === 0) this.committed = first
      this.disks.set(storeId, disk)
    }
    return {
      onStart: (state) => {
        disk = this.cluster().ownerOf(nodeId)
        record(state)
      },
      onTurn: ({ after, before }) => {
        const { commitIndex, configurations } = after
        if (after.hasCluster !== before.hasCluster) record(after)
        if (commitIndex > this.committed.index)
          this.committed = { index: commitIndex, membership: Configurations.at(configurations, commitIndex) }
      }
    }
  }
}
