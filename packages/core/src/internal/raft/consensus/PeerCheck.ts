/**
 * Which nodes may connect to each other. `peers/Handshakes` applies these rules to the introductions in which
 * two connecting nodes name their cluster, state machines and store (data directory). A refusal has a text
 * for the operator.
 *
 * The _bootstrap members_ are the first nodes of a cluster. The cluster is _created_ once they have all
 * agreed on its id, and before that none of them votes (see `ClusterCreation`).
 */
import { type Introduction, short, type StoredCluster } from "../model/ClusterIdentity.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { HandshakeRefusal } from "../ports/RaftTransport.ts"

/** A node and the introduction that it sends to its peer. */
export interface PeerIdentity {
  readonly nodeId: NodeId
  readonly introduction: Introduction
}

const refuse = (detail: string): HandshakeRefusal => ({ detail, isTemporary: false })

/** A refusal that is not an error: it may go away without an operator, for example after an election. */
const refuseForNow = (detail: string): HandshakeRefusal => ({ detail, isTemporary: true })

/**
 * Why two nodes must not connect, or `undefined` if they may. The decision does not depend on the order of
 * the arguments, so both nodes reach the same one.
 */
export const checkPeer = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined =>
  checkMachines(one, other) ?? checkClusters(one, other)

/**
 * Nodes may connect if they have the same cluster id, can create a cluster together, or one may join the
 * other's.
 */
const checkClusters = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const oneCluster = one.introduction.cluster
  const otherCluster = other.introduction.cluster
  if (oneCluster === null)
    return otherCluster === null ? checkBootstrap(one, other) : checkNewcomer(one, other, otherCluster)
  if (otherCluster === null) return checkNewcomer(other, one, oneCluster)
  if (oneCluster.id === otherCluster.id) return undefined

  // A node has neither voted nor stored entries before its cluster is created, so it can still join another
  // one.
  if (oneCluster.isCreated && !otherCluster.isCreated) return checkNewcomer(other, one, oneCluster)
  if (otherCluster.isCreated && !oneCluster.isCreated) return checkNewcomer(one, other, otherCluster)

  // Either both clusters are created, or neither is.
  const clusters = `node ${one.nodeId} belongs to cluster ${oneCluster.id}, node ${other.nodeId} to cluster ${otherCluster.id}`
  return refuse(
    oneCluster.isCreated
      ? `${clusters}. Check the addresses of the members. To move a node to another cluster, start it with join on an empty directory`
      : `${clusters}, and neither cluster is created yet, because a directory was replaced during bootstrap. Nothing was written: start all members again on new, empty directories`
  )
}

type Machine = Introduction["machines"][number]

/**
 * Checks that two nodes run compatible state machines. Their lists may differ while a state machine is being
 * added or removed, so one in common is enough. But nodes that are about to create a cluster must have the
 * same ones.
 */
const checkMachines = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const ours = one.introduction.machines
  const theirs = other.introduction.machines
  if (ours.length === 0 && theirs.length === 0) return undefined
  if (ours.length === 0) return refuseMixedLayers(one, other)
  if (theirs.length === 0) return refuseMixedLayers(other, one)

  const sharedPairs = ours.flatMap((ourMachine) =>
    theirs
      .filter(({ name }) => name === ourMachine.name)
      .map((theirMachine) => ({ ourMachine, theirMachine }))
  )
  const areAllShared = sharedPairs.length >= Math.max(ours.length, theirs.length)
  const mustShareAll = isBootstrapping(one) && isBootstrapping(other)
  if (sharedPairs.length === 0 || (mustShareAll && !areAllShared))
    return refuse(
      `node ${one.nodeId} runs the state machine ${listNames(ours)}, but node ${other.nodeId} runs ${listNames(theirs)}. Start all members of a group with the same state machines, or check their groupId and addresses`
    )

  for (const { ourMachine, theirMachine } of sharedPairs) {
    const version = findDifferingVersion(ourMachine, theirMachine)
    if (version !== undefined)
      return refuse(
        `node ${one.nodeId} and node ${other.nodeId} have different Schemas for version ${version} of ${ourMachine.name}. Start the changed node with the previous binary, and make the change in a new version`
      )
  }
  return undefined
}

/**
 * A node of the `Raft` service has no state machines. Its entries and snapshots mean nothing to a node that
 * runs state machines.
 */
const refuseMixedLayers = (withoutMachines: PeerIdentity, withMachines: PeerIdentity): HandshakeRefusal =>
  refuse(
    `node ${withoutMachines.nodeId} runs its own service on Raft.layer, but node ${withMachines.nodeId} runs the state machine ${listNames(withMachines.introduction.machines)}. Start all members of a group with the same layer, or check their groupId and addresses`
  )

const listNames = (machines: ReadonlyArray<Machine>): string => machines.map(({ name }) => name).join(", ")

/** Whether a node is a bootstrap member that has no cluster id yet. */
const isBootstrapping = ({ introduction }: PeerIdentity): boolean =>
  introduction.cluster === null && introduction.bootstrapMembers.length > 0

/**
 * The first version of a state machine for which two nodes have different Schemas, if any. There is one hash
 * for each version, and a version is compared only if both nodes have a hash for it.
 */
const findDifferingVersion = (ours: Machine, theirs: Machine): number | undefined => {
  const differing = ours.signatureHashes.findIndex((ourHash, version) => {
    const theirHash = theirs.signatureHashes[version] ?? null
    return ourHash !== null && theirHash !== null && ourHash !== theirHash
  })
  return differing === -1 ? undefined : differing
}

/**
 * The refusal for a process that has the same node id as one that is already connected. The two would
 * acknowledge entries and vote as one node, but with different logs and votes.
 */
export const refuseSecondProcess = (connected: PeerIdentity, second: PeerIdentity): HandshakeRefusal => {
  const isCopy = connected.introduction.storeId === second.introduction.storeId
  const detail =
    `two processes run as node ${second.nodeId}, and the second is refused. ` +
    `The first is at ${connected.introduction.location}, the second at ${second.introduction.location}. ` +
    (isCopy
      ? "The directory of one is a copy of the other's. Run only the one that has been running in the cluster, and never start the other: it is missing some of the node's entries and votes"
      : "Run only one of them")
  return { detail, isTemporary: false, isSecondProcess: true }
}

/**
 * Checks that two nodes can create a cluster together. They must expect the same bootstrap members, and must
 * start from the same data: either both are empty, or both were restored from the same backup.
 */
const checkBootstrap = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const oneMembers = one.introduction.bootstrapMembers
  const otherMembers = other.introduction.bootstrapMembers
  // A node without bootstrap members wants to join an existing cluster, so it has to wait for one.
  if (oneMembers.length === 0 || otherMembers.length === 0)
    return refuseForNow(`neither node ${one.nodeId} nor node ${other.nodeId} belongs to a cluster yet`)
  // Both lists are sorted.
  if (oneMembers.join() !== otherMembers.join())
    return refuse(
      `node ${one.nodeId} expects a new cluster of ${oneMembers.join(", ")}, but node ${other.nodeId} expects one of ${otherMembers.join(", ")}. Start all nodes with the same list of members`
    )
  if (one.introduction.restoredFrom === other.introduction.restoredFrom) return undefined
  const describeOrigin = ({ nodeId, introduction }: PeerIdentity) =>
    introduction.restoredFrom === null
      ? `node ${nodeId} is empty`
      : `node ${nodeId} was restored from backup ${introduction.restoredFrom}`
  return refuse(
    `${describeOrigin(one)}, but ${describeOrigin(other)}. Restore the same backup with the same continueAfter on all members, and pause all or none, or restore one member alone and add the others to it (docs/guides/operate/restore.md)`
  )
}

/**
 * Why `newcomer`, which belongs to no created cluster, must not connect to `member` of `cluster`, or
 * `undefined` if it may. If that cluster is created, connecting means joining it (see
 * `ClusterCreation.next`).
 */
const checkNewcomer = (
  newcomer: PeerIdentity,
  member: PeerIdentity,
  cluster: StoredCluster
): HandshakeRefusal | undefined => {
  if (!cluster.isCreated) return checkBootstrap(newcomer, member)
  const id = short(cluster.id)
  const { nodeId, introduction } = newcomer
  if (introduction.restoredFrom !== null)
    return refuse(
      `node ${nodeId} was restored from a backup, but node ${member.nodeId} has the data of cluster ${id}. ` +
        `To continue with the backup, restore it on ${member.nodeId} too, in an empty directory. ` +
        `To continue with that cluster, add ${nodeId} to it: start it with join on an empty directory`
    )

  // In the member's introduction, "peer" means the newcomer.
  const { isLeader, isPeerMember, peerAddress } = member.introduction
  const expectsNewCluster = introduction.bootstrapMembers.length > 0
  if (!isPeerMember) {
    if (!expectsNewCluster) return refuseForNow(`node ${nodeId} is not a member of cluster ${id} yet`)
    return refuse(
      `node ${member.nodeId} belongs to cluster ${id}, and node ${nodeId} is not a member of it. ` +
        `For a new cluster, correct the address of ${member.nodeId} in its member list. ` +
        `To join the existing cluster, add the member ${nodeId}, unless the autopilot manages the members`
    )
  }

  // The cluster has a member with the newcomer's node id. If that member has a different address, the ids
  // most likely match by chance: the newcomer belongs to a new cluster whose member list wrongly includes an
  // address in this one.
  const isAtOtherAddress =
    peerAddress !== undefined && introduction.address !== null && introduction.address !== peerAddress
  if (isAtOtherAddress && expectsNewCluster)
    return refuse(
      `node ${member.nodeId} belongs to another cluster, ${id}, whose ${nodeId} is at ${peerAddress}, not at ${introduction.address}. ` +
        `Correct the address of ${member.nodeId} in the new cluster's member list. ` +
        `If this node replaces that ${nodeId}, move the member to its new address (docs/guides/operate/members.md)`
    )

  // A newcomer joins only through the leader. A cluster without one may have to be recovered or restored, and
  // the newcomer can still join afterwards only if it has stayed empty.
  if (isLeader) return undefined
  return refuseForNow(
    "wait for the leader, and if there is none, start the members that have data. If a majority has lost its data, recover a member that still has it (docs/guides/operate/repair.md). " +
      "If all have lost it, restart all nodes together. " +
      `Until it restarts, the empty node ${nodeId} remembers cluster ${id}, and can only join through the leader`
  )
}
