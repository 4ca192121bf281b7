/**
 * The _layout_ of a test cluster: which nodes it has, what they are called, and which disks they use.
 * `TestNodes` derives it from its options before any node exists.
 *
 * A node has an _id_, such as `n1`, and an _address_, such as `g1/n1` in a cluster with the `groupId` g1.
 * Without a `groupId`, the two are the same.
 */
import { ClusterId, ClusterName, type GroupId, NodeId, StoreId } from "@effect-raft/core/Identity"
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import { defaultGroup } from "@effect-raft/core/unstable"

export interface Layout {
  readonly clusterName: ClusterName
  readonly groupId: GroupId
  /** The bootstrap members, followed by the spares. */
  readonly nodeIds: ReadonlyArray<NodeId>
  readonly bootstrapMembers: ReadonlyArray<NodeId>
  /** The option `members` of the bootstrap members: where the transport reaches each of them. */
  readonly members: Readonly<Record<NodeId, string>>
  readonly addressOf: (nodeId: NodeId) => string
  /**
   * The test's seed, prefixed with the group. Clusters that share a testbed get the same seed from the test,
   * but must not draw the same random numbers.
   */
  readonly seed: string
}

export const layoutOf = (options: {
  readonly size: number
  readonly spares?: number
  readonly seed: string
  readonly groupId?: string | undefined
}): Layout => {
  const { groupId = defaultGroup } = options
  const groupPrefix = options.groupId === undefined ? "" : `${groupId}/`
  const nodeCount = options.size + (options.spares ?? 0)
  const nodeIds = Array.from({ length: nodeCount }, (_, i) => NodeId.make(`n${i + 1}`))
  const bootstrapMembers = nodeIds.slice(0, options.size)
  return {
    clusterName: ClusterName.make("test"),
    groupId,
    nodeIds,
    bootstrapMembers,
    members: Object.fromEntries(bootstrapMembers.map((nodeId) => [nodeId, transportAddressOf(nodeId)])),
    addressOf: (nodeId) => groupPrefix + nodeId,
    seed: groupPrefix + options.seed
  }
}

const transportAddressOf = (nodeId: NodeId) => `memory:${nodeId}`

/**
 * Keeps the owner that identifies each node's current disk, which `mount` replaces. The objects are reused,
 * because `MemoryDisk` finds a disk faster by an object that it has seen before.
 */
export const makeOwners = ({ clusterName, groupId, nodeIds }: Layout) => {
  const owners = new Map(nodeIds.map((nodeId) => [nodeId, { clusterName, groupId, nodeId }]))
  return {
    ownerOf: (nodeId: NodeId): StoreOwner => owners.get(nodeId) ?? { clusterName, groupId, nodeId },
    mount: (owner: StoreOwner): void => {
      owners.set(owner.nodeId, owner)
    }
  }
}

/** The identities that the bootstrap members would have agreed on, had they created their cluster. */
export const createdIdentities = ({ bootstrapMembers }: Layout) => {
  // Store and cluster ids have 32 hex digits.
  const voters = bootstrapMembers.map((id, at) => ({
    id,
    address: transportAddressOf(id),
    storeId: StoreId.make(`${at + 1}`.padStart(32, "0"))
  }))
  const membership = { _tag: "Simple", voters, learners: [] } as const
  const cluster = { id: ClusterId.make("c".repeat(32)), isCreated: true, membership }
  return voters.map(({ id, storeId }) => ({ nodeId: id, identity: { storeId, cluster } }))
}
