/**
 * How a new cluster gets its id, and which nodes may connect to each other.
 *
 * There is no coordinator. Each bootstrap member collects the store ids of all the others, computes the
 * cluster's id from them, stores it and sends it to the others. When it has received the same id from all of
 * them, the cluster is created and the node may vote and start elections. So no vote is granted while another
 * bootstrap member could still compute a different id. Once a cluster is created, a node without an id is
 * either new or has lost its data.
 *
 * Such a node takes the id from a leader whose membership includes its node id. That is safe even if the node
 * id belongs to a voter, because a voter counts only with the store that the membership names.
 */
import { clusterIdOf, hasJoined, short } from "../model/ClusterIdentity.ts"
import type { Introduction, StoredCluster, StoredIdentity } from "../model/ClusterIdentity.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { HandshakeRefusal } from "../ports/RaftTransport.ts"
import * as Configurations from "./Configurations.ts"
import type { NodeState } from "./NodeState.ts"

/** A node and the introduction that it sends to its peer. */
export interface PeerIdentity {
  readonly nodeId: NodeId
  readonly introduction: Introduction
}

const refuse = (detail: string): HandshakeRefusal => ({ detail, isTemporary: false })
const refuseForNow = (detail: string): HandshakeRefusal => ({ detail, isTemporary: true })

/** Why two nodes must not connect, or `undefined` if they may. Both nodes get the same result. */
export const checkPeer = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const mismatch = checkMachines(one, other)
  if (mismatch !== undefined) return mismatch
  if (one.introduction.cluster === null && other.introduction.cluster === null)
    return checkBootstrap(one, other)
  if (one.introduction.cluster === null) return toMember(one, other)
  if (other.introduction.cluster === null) return toMember(other, one)
  if (one.introduction.cluster.id === other.introduction.cluster.id) return undefined
  // A node has neither voted nor stored entries before its cluster is created, so it can still join another
  // one.
  if (one.introduction.cluster.isCreated !== other.introduction.cluster.isCreated)
    return one.introduction.cluster.isCreated ? toMember(other, one) : toMember(one, other)
  const clusters = `node ${one.nodeId} belongs to cluster ${one.introduction.cluster.id}, node ${other.nodeId} to cluster ${other.introduction.cluster.id}`
  return refuse(
    one.introduction.cluster.isCreated
      ? `${clusters}. Check the addresses of the members. To move a node to another cluster, start it with join on an empty directory`
      : `${clusters}, and neither cluster is created yet, because a directory was replaced during bootstrap. Nothing was written: empty the directories of all members and start them again`
  )
}

/**
 * A node of the `Raft` service has no state machines. Its entries and snapshots mean nothing to a node that
 * runs state machines.
 */
const checkKinds = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const [bare, typed] = one.introduction.machines.length === 0 ? [one, other] : [other, one]
  const names = typed.introduction.machines.map(({ name }) => name)
  return names.length === 0
    ? undefined
    : refuse(
        `node ${bare.nodeId} runs its own service on Raft.layer, but node ${typed.nodeId} runs the state machine ${names.join(", ")}. Start all members of a group with the same layer, or check their groupId and addresses`
      )
}

/** The lists may differ while a machine is being added or removed, but not when the cluster is created. */
const checkMachines = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const [ours, theirs] = [one.introduction.machines, other.introduction.machines]
  if (ours.length === 0 || theirs.length === 0) return checkKinds(one, other)
  const common = ours.flatMap((machine) =>
    theirs.filter(({ name }) => name === machine.name).map((same) => [machine, same] as const)
  )
  const isBootstrap = [one, other].every(
    ({ introduction }) => introduction.cluster === null && introduction.bootstrapMembers.length > 0
  )
  const names = (machines: typeof ours) => machines.map(({ name }) => name).join(", ")
  if (common.length === 0 || (isBootstrap && common.length < Math.max(ours.length, theirs.length)))
    return refuse(
      `node ${one.nodeId} runs the state machine ${names(ours)}, but node ${other.nodeId} runs ${names(theirs)}. Start all members of a group with the same state machines, or check their groupId and addresses`
    )
  for (const [{ name, signatureHashes }, same] of common) {
    const version = signatureHashes.findIndex(
      (hash, at) => hash !== null && hash !== (same.signatureHashes[at] ?? hash)
    )
    if (version !== -1)
      return refuse(
        `node ${one.nodeId} and node ${other.nodeId} have different Schemas for version ${version} of ${name}. Start the changed node with the previous binary, and make the change in a new version`
      )
  }
  return undefined
}

/**
 * The refusal for a process that has the same node id as one that is already connected. The two would
 * acknowledge entries and vote as one node, but with different logs and votes.
 */
export const secondProcess = (connected: PeerIdentity, second: PeerIdentity): HandshakeRefusal => {
  const isCopy = connected.introduction.storeId === second.introduction.storeId
  const detail =
    `two processes run as node ${second.nodeId}, and the second is refused. ` +
    `The first is at ${connected.introduction.location}, the second at ${second.introduction.location}. ` +
    (isCopy
      ? "The directory of one is a copy of the other's. Run only the one that has been running in the cluster, and never start the other: it is missing some of the node's entries and votes"
      : "Run only one of them")
  return { detail, isTemporary: false, isSecondProcess: true }
}

const checkBootstrap = (one: PeerIdentity, other: PeerIdentity): HandshakeRefusal | undefined => {
  const bootstrapMembers = [one.introduction.bootstrapMembers, other.introduction.bootstrapMembers] as const
  if (bootstrapMembers.some((names) => names.length === 0))
    return refuseForNow(`neither node ${one.nodeId} nor node ${other.nodeId} belongs to a cluster yet`)
  if (bootstrapMembers[0].join() !== bootstrapMembers[1].join())
    return refuse(
      `node ${one.nodeId} expects a new cluster of ${bootstrapMembers[0].join(", ")}, but node ${other.nodeId} expects one of ${bootstrapMembers[1].join(", ")}. Start all nodes with the same list of members`
    )
  if (one.introduction.restoredFrom === other.introduction.restoredFrom) return undefined
  const origin = ({ nodeId, introduction }: PeerIdentity) =>
    introduction.restoredFrom === null
      ? `node ${nodeId} is empty`
      : `node ${nodeId} was restored from backup ${introduction.restoredFrom}`
  return refuse(
    `${origin(one)}, but ${origin(other)}. Restore the same backup with the same continueAfter on all members, or restore one member alone and add the others to it (docs/guides/operate/restore.md)`
  )
}

/** Why a node without a cluster must not connect to a member of a cluster, or `undefined` if it may. */
const toMember = (newcomer: PeerIdentity, member: PeerIdentity): HandshakeRefusal | undefined => {
  const { cluster, isLeader, isPeerMember, peerAddress } = member.introduction
  if (cluster?.isCreated === false) return checkBootstrap(newcomer, member)
  const id = cluster === null ? "" : short(cluster.id)
  const { nodeId, introduction } = newcomer
  if (introduction.restoredFrom !== null)
    return refuse(
      `node ${nodeId} was restored from a backup, but node ${member.nodeId} has the data of cluster ${id}. ` +
        `To continue with the backup, restore it on ${member.nodeId} too, in an empty directory. ` +
        `To continue with that cluster, add ${nodeId} to it: start it with join on an empty directory`
    )
  // The same node id at a different address. Most likely the node belongs to a new cluster whose member list
  // includes an address in this cluster.
  const isElsewhere =
    peerAddress !== undefined && introduction.address !== null && introduction.address !== peerAddress
  if (isPeerMember && isElsewhere && introduction.bootstrapMembers.length > 0)
    return refuse(
      `node ${member.nodeId} belongs to another cluster, ${id}, whose ${nodeId} is at ${peerAddress}, not at ${introduction.address}. ` +
        `Correct the address of ${member.nodeId} in the new cluster's member list. ` +
        `If this node replaces that ${nodeId}, move the member to its new address (docs/guides/operate/members.md)`
    )
  // Without a leader the node stays empty, so that it can still join after a recovery or a restore.
  if (isPeerMember)
    return isLeader
      ? undefined
      : refuseForNow(
          "wait for the leader, and if there is none, start the members that have data. If a majority has lost its data, recover a member that still has it (docs/guides/operate/repair.md). " +
            "If all have lost it, restart all nodes together. " +
            `Until it restarts, the empty node ${nodeId} remembers cluster ${id}, and can only join through the leader`
        )
  return introduction.bootstrapMembers.length === 0
    ? refuseForNow(`node ${nodeId} is not a member of cluster ${id} yet`)
    : refuse(
        `node ${member.nodeId} belongs to cluster ${id}, and node ${nodeId} is not a member of it. ` +
          `For a new cluster, correct the address of ${member.nodeId} in its member list. ` +
          `To join the existing cluster, add the member ${nodeId}, unless the autopilot manages the members`
      )
}

/** The state of a node that does not belong to a created cluster yet. */
export interface Creation {
  readonly self: NodeId
  readonly identity: StoredIdentity
  /** The cluster's initial membership. It has no voters on a node that is joining an existing cluster. */
  readonly membership: Membership.Membership
  /** The latest introduction from every peer that is connected and was not refused. */
  readonly introductions: ReadonlyMap<NodeId, Introduction>
  /** Whether, since it started, this node has met a member of a created cluster that it may join. */
  readonly hasMetCluster: boolean
}

/** The bootstrap members from which this node still needs an introduction: all voters must exchange them. */
export const missingBootstrapMembers = ({
  introductions,
  identity,
  membership,
  self
}: Creation): ReadonlyArray<NodeId> =>
  Membership.sortedVoterIds(membership).filter((bootstrapMember) => {
    if (bootstrapMember === self) return false
    const introduction = introductions.get(bootstrapMember)
    return identity.cluster === null
      ? introduction === undefined
      : introduction?.cluster?.id !== identity.cluster.id
  })

/** What the node can store about its cluster now, or `undefined` while it has to wait. */
export const next = (creation: Creation): StoredCluster | undefined => {
  const { introductions, identity, membership, self } = creation
  const { cluster, storeId } = identity
  if (cluster?.isCreated === true) return undefined
  // `checkPeer` accepts a member of a created cluster only if that is this node's own cluster, or if the
  // member is a leader that this node may join.
  const joined = Array.from(introductions.values()).find((peer) => peer.cluster?.isCreated === true)?.cluster
  if (joined) return joined
  // Otherwise members that have lost their data could create a second cluster alongside the members that
  // still have theirs.
  if (creation.hasMetCluster) return undefined
  if (membership.voters.length === 0 || missingBootstrapMembers(creation).length > 0) return undefined
  if (cluster !== null) return { ...cluster, isCreated: true }
  const voters = membership.voters.map((voter) => ({
    ...voter,
    storeId: voter.id === self ? storeId : introductions.get(voter.id)!.storeId
  }))
  const id = clusterIdOf(voters.map((voter) => voter.storeId))
  return { id, isCreated: voters.length === 1, membership: { ...membership, voters } }
}

/** The node has become part of a cluster. */
export const onClusterCreated = (state: NodeState, cluster: StoredCluster): NodeState => ({
  ...state,
  hasCluster: true,
  // The node's log is still empty, and its previous membership may belong to a cluster that it has abandoned.
  configurations: Configurations.beginning({ ...state.configurations.first, membership: cluster.membership }),
  membership: cluster.membership,
  isClusterNew: !hasJoined({ storeId: state.storeId, cluster }) && state.currentTerm === 0
})

/** The state of a node that belongs to this created cluster. */
export const withCluster = (state: NodeState, cluster: StoredCluster): NodeState => {
  const configurations = Configurations.beginWith(state.configurations, cluster.membership)
  const { membership } = Configurations.latest(configurations)
  return { ...state, hasCluster: true, configurations, membership }
}
