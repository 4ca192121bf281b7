/**
 * Computes the membership that results from a change, or why the change is invalid. The result depends
 * neither on the log nor on how the peers are doing: `Reconfiguration` checks those, and appends the
 * membership.
 *
 * A change that adds or removes at most one voter takes one step (thesis, section 4.1). Any other change of
 * voters results in a _joint_ membership, in which both the old and the new voters must agree (paper, section
 * 6). A voter is a node id together with a store (its data directory).
 */
import * as Membership from "../model/Membership.ts"
import type { Learner, Member, MembershipChange, MembershipRejection, Voter } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { NodeState } from "./NodeState.ts"

/** The result of a change: the next membership, or the reason why the change is refused. */
export type ChangeResult = Membership.Membership | MembershipRejection

/** A membership that is not joint. */
type Simple = Extract<Membership.Membership, { readonly _tag: "Simple" }>

/** For each peer, the id of the store that it named in its last introduction, plus this node's own. */
type Stores = NodeState["stores"]

export const isMembership = (result: ChangeResult): result is Membership.Membership =>
  result._tag === "Simple" || result._tag === "Joint"

/** The membership after `change`, which is joint if one step is not enough, or why the change is invalid. */
export const applyChange = (current: Simple, change: MembershipChange, stores: Stores): ChangeResult => {
  switch (change._tag) {
    case "AddLearner":
      return addLearner(
        current,
        toLearner({ id: change.nodeId, address: change.address }, change.autoPromote)
      )
    case "Promote":
      return promote(current, change.nodeId, stores)
    case "Demote":
      return demote(current, change)
    case "Remove":
      return remove(current, change.nodeId)
    case "ReplaceVoters":
      return replaceVoters(current, change.voters, change.mayRemove ?? [], stores)
    case "Move":
      return move(current, { id: change.nodeId, address: change.address })
  }
}

/** The membership after a joint one: only the new voters (paper, section 6: C-new). */
export const leaveJoint = ({ voters, learners }: Membership.Membership): Simple => ({
  _tag: "Simple",
  voters,
  learners
})

const addLearner = (current: Simple, learner: Learner): ChangeResult => {
  if (Membership.isMember(current, learner.id)) return { _tag: "AlreadyMember", nodeId: learner.id }
  return checkAddressIsFree(current, learner) ?? { ...current, learners: [...current.learners, learner] }
}

const promote = (current: Simple, nodeId: NodeId, stores: Stores): ChangeResult => {
  if (Membership.isVoter(current, nodeId)) return { _tag: "AlreadyVoter", nodeId }
  const learner = current.learners.find(({ id }) => id === nodeId)
  if (learner === undefined) return { _tag: "NotAMember", nodeId }
  return {
    ...current,
    voters: [...current.voters, toVoter(learner, stores)],
    learners: without(current.learners, nodeId)
  }
}

const demote = (
  current: Simple,
  change: Extract<MembershipChange, { readonly _tag: "Demote" }>
): ChangeResult => {
  const { autoPromote, nodeId, storeId } = change
  if (!Membership.isMember(current, nodeId)) return { _tag: "NotAMember", nodeId }
  const voter = current.voters.find(({ id }) => id === nodeId)
  if (voter === undefined) return { _tag: "AlreadyLearner", nodeId }
  // A change that names a store applies only as long as the voter has that store.
  if (storeId !== undefined && storeId !== voter.storeId) return { _tag: "NothingToChange" }
  const voters = without(current.voters, nodeId)
  return voters.length === 0
    ? { _tag: "NoVoterLeft" }
    : { ...current, voters, learners: [...current.learners, toLearner(voter, autoPromote)] }
}

const remove = (current: Simple, nodeId: NodeId): ChangeResult => {
  if (!Membership.isMember(current, nodeId)) return { _tag: "NotAMember", nodeId }
  const voters = without(current.voters, nodeId)
  return voters.length === 0
    ? { _tag: "NoVoterLeft" }
    : { ...current, voters, learners: without(current.learners, nodeId) }
}

/**
 * Makes exactly the `named` members the voters. The other voters are removed, but only if `mayRemove` lists
 * them all, so that a caller never removes a voter that it has forgotten, or that was added in the meantime.
 */
const replaceVoters = (
  current: Simple,
  named: ReadonlyArray<NodeId>,
  mayRemove: ReadonlyArray<NodeId>,
  stores: Stores
): ChangeResult => {
  if (named.length === 0) return { _tag: "NoVoterLeft" }
  const members = [...current.voters, ...current.learners.map((learner) => toVoter(learner, stores))]
  const voters: Array<Voter> = []
  for (const nodeId of named) {
    const member = members.findLast(({ id }) => id === nodeId)
    if (member === undefined) return { _tag: "NotAMember", nodeId }
    if (voters.includes(member)) return { _tag: "NamedTwice", nodeId }
    voters.push(member)
  }
  const unexpectedRemovals = current.voters
    .map(({ id }) => id)
    .filter((id) => !named.includes(id) && !mayRemove.includes(id))
  if (unexpectedRemovals.length > 0) return { _tag: "RemovalNotNamed", nodeIds: unexpectedRemovals }
  const learners = current.learners.filter(({ id }) => !named.includes(id))
  const keptCount = current.voters.filter(({ id }) => named.includes(id)).length
  const addedCount = voters.length - keptCount
  const removedCount = current.voters.length - keptCount
  switch (addedCount + removedCount) {
    case 0:
      return { _tag: "NothingToChange" }
    case 1:
      return { _tag: "Simple", voters, learners }
    default:
      return { _tag: "Joint", voters, outgoing: current.voters, learners }
  }
}

const move = (current: Simple, moved: Member): ChangeResult => {
  const member = Membership.allMembers(current).find(({ id }) => id === moved.id)
  if (member === undefined) return { _tag: "NotAMember", nodeId: moved.id }
  if (member.address === moved.address) return { _tag: "NothingToChange" }
  const withNewAddress = <A extends Member>(members: ReadonlyArray<A>): ReadonlyArray<A> =>
    members.map((one) => (one.id === moved.id ? { ...one, address: moved.address } : one))
  const rejection = checkAddressIsFree(current, moved)
  if (rejection !== undefined) return rejection
  return { ...current, voters: withNewAddress(current.voters), learners: withNewAddress(current.learners) }
}

const checkAddressIsFree = (current: Simple, { id, address }: Member): MembershipRejection | undefined => {
  const other = Membership.allMembers(current).find(
    (member) => member.address === address && member.id !== id
  )
  return other === undefined ? undefined : { _tag: "AddressTaken", address, by: other.id }
}

const without = <A extends Member>(members: ReadonlyArray<A>, id: NodeId): ReadonlyArray<A> =>
  members.filter((member) => member.id !== id)

/**
 * Binds a new voter to the store that it last introduced, which is the one whose progress the leader has been
 * tracking. A learner with no known store has never connected, so `Reconfiguration` then refuses it as
 * lagging.
 */
const toVoter = ({ id, address }: Learner, stores: Stores): Voter => {
  const storeId = stores.get(id)
  return { id, address, ...(storeId !== undefined && { storeId }) }
}

const toLearner = ({ id, address }: Member, autoPromote: boolean | undefined): Learner => ({
  id,
  address,
  ...(autoPromote === true && { autoPromote })
})
