/**
 * Membership changes (paper, section 6; thesis, chapter 4): when a leader may begin one, what it appends, and
 * how a change ends.
 *
 * A change is a log entry that takes effect when it is appended. There is at most one uncommitted change, and
 * a leader does not begin one until an entry of its own term is committed; otherwise two leaders could rely
 * on majorities that do not overlap. When a joint membership is committed, the current leader appends the
 * final one, even if an earlier leader began the change. A leader that is no longer a voter stays in office
 * until its removal is committed, and then steps down.
 */
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { Learner, Member, MembershipChange, MembershipRejection, Voter } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import * as Configurations from "./Configurations.ts"
import * as Election from "./Election.ts"
import type { PeerIntroduced } from "./Event.ts"
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import {
  countsAsVoter,
  isLeader,
  type LeaderState,
  type NodeState,
  peersOf,
  type Readings,
  type StepContext
} from "./NodeState.ts"
import * as Progress from "./Progress.ts"
import * as Quorum from "./Quorum.ts"
import * as RaftLog from "./RaftLog.ts"
import * as Replication from "./Replication.ts"

/** A call requests a membership change. It begins immediately, or is refused with the reason. */
export const onRequested = (
  state: NodeState,
  request: { readonly requestId: number; readonly change: MembershipChange },
  context: StepContext
): NodeState => {
  const { requestId, change } = request
  if (!isLeader(state)) {
    context.emit({ _tag: "MembershipRefused", requestId, reason: "NotLeader" })
    return state
  }
  const next = nextMembership(state, change, context)
  if (!isMembership(next)) {
    context.emit({ _tag: "MembershipRefused", requestId, reason: next })
    return state
  }
  const index = LogIndex.plus(state.log.lastIndex, 1)
  context.emit({ _tag: "MembershipAppended", requestId, index, term: state.currentTerm })
  return append(state, next, context)
}

const nextMembership = (
  state: LeaderState,
  change: MembershipChange,
  context: Readings
): Membership.Membership | MembershipRejection => {
  const { membership } = state
  if (state.role.transfer !== undefined) return { _tag: "TransferInProgress", to: state.role.transfer.to }
  // A leader must first commit an entry of its own term. The single-server change algorithm was first
  // published without this rule (thesis, section 4.1, and the 2015 fix).
  if (state.commitIndex < state.role.termStartIndex)
    return { _tag: "NothingCommittedYet", term: state.currentTerm }
  const index = latestIndex(state)
  if (index > state.commitIndex || membership._tag === "Joint") return { _tag: "ChangeInFlight", index }
  const next = applyChange(membership, change, state.stores)
  return isMembership(next) ? (unsuitableVoters(state, next, context) ?? next) : next
}

const latestIndex = (state: NodeState): LogIndex.LogIndex => Configurations.latest(state.configurations).index

/** Why the next membership cannot have these voters now. */
const unsuitableVoters = (
  state: LeaderState,
  next: Membership.Membership,
  context: Readings
): MembershipRejection | undefined => {
  const ids = next.voters.map(({ id }) => id)
  const isSameSet = ids.every((id) => isVoter(state, id)) && ids.length === state.membership.voters.length
  return isSameSet ? undefined : (laggingVoter(state, ids, context) ?? unreachable(state, next, context))
}

const isVoter = (state: NodeState, id: NodeId): boolean => Membership.isVoter(state.membership, id)

/**
 * A new voter that is behind could leave the cluster without a quorum until it has caught up (thesis, 4.2.1).
 */
const laggingVoter = (
  state: LeaderState,
  voters: ReadonlyArray<NodeId>,
  context: Readings
): MembershipRejection | undefined => {
  const nodeId = voters.find((id) => !isVoter(state, id) && !hasCaughtUp(state, id, context))
  if (nodeId === undefined) return undefined
  const matchIndex = state.role.progress.get(nodeId)?.matchIndex ?? LogIndex.zero
  return { _tag: "LearnerLags", nodeId, matchIndex, commitIndex: state.commitIndex }
}

/**
 * Whether a learner is responding, has the leader's latest configuration, and either is keeping up or is
 * missing at most `maxPromotionLagBytes` of the committed entries. Its state must also have passed the
 * startup check: a new voter that stops at that check may leave the cluster without a quorum. A full learner
 * accepts no entries (see Unapplied), so it could not help to form a quorum.
 */
const hasCaughtUp = (state: LeaderState, learner: NodeId, context: Readings): boolean => {
  const progress = state.role.progress.get(learner)
  if (progress === undefined || progress.mode === "Probe" || !isResponding(state, progress, context))
    return false
  if (progress.appliedIndex === LogIndex.zero || progress.isFull) return false
  if (progress.matchIndex < latestIndex(state)) return false
  if (isKeepingUp(state, progress, context)) return true
  if (progress.matchIndex < state.log.base.index) return false
  const missing = LogIndex.plus(progress.matchIndex, 1)
  return RaftLog.bytesBetween(state.log, missing, state.commitIndex) <= state.config.maxPromotionLagBytes
}

/**
 * Whether a peer has acknowledged all entries that the leader had at a heartbeat less than an election
 * timeout ago (thesis, section 4.2.1). A limit in bytes can't show that: however fast a peer is, the leader
 * is always waiting for it to acknowledge the writes of the last round trip.
 */
const isKeepingUp = (
  { config, role }: LeaderState,
  progress: Progress.Progress,
  context: Readings
): boolean =>
  role.roundStarts.some(
    ({ lastIndex, startMillis }) =>
      progress.matchIndex >= lastIndex && context.nowMillis - startMillis < config.electionTimeoutMillis
  )

/**
 * If a majority of the new voters cannot be reached, nothing can be committed, not even a change that reverts
 * this one.
 */
const unreachable = (
  state: LeaderState,
  next: Membership.Membership,
  context: Readings
): MembershipRejection | undefined => {
  const voters = next.voters.map(({ id }) => id)
  const reachable = voters.filter((id) => {
    if (!countsAsVoter(state, id, next)) return false
    const progress = state.role.progress.get(id)
    return id === state.self || (progress !== undefined && isResponding(state, progress, context))
  })
  return reachable.length < Quorum.majority(voters.length)
    ? { _tag: "QuorumUnreachable", voters, reachable }
    : undefined
}

/**
 * Whether a peer has acknowledged entries in this term, has replied within the last election timeout, and has
 * not disconnected since.
 */
const isResponding = ({ config }: NodeState, progress: Progress.Progress, context: Readings): boolean =>
  progress.matchIndex > LogIndex.zero && Progress.isResponding(progress, config, context.nowMillis)

/** Appends a configuration, which takes effect immediately. */
const append = (state: LeaderState, membership: Membership.Membership, context: StepContext): NodeState => {
  const payload = Membership.toPayload(membership)
  const appended = Replication.appendToLog(state, [{ kind: "Configuration", payload }], context)
  const added = peersOf(appended).filter((peer) => !Membership.isMember(state.membership, peer))
  return isLeader(appended) && added.length > 0 ? withProgress(appended, added, context) : appended
}

/**
 * Progress belongs to a store, so a leader forgets what a peer has acknowledged when the peer reconnects with
 * a different one.
 */
export const onPeerIntroduced = (
  state: NodeState,
  { peer, storeId }: PeerIntroduced,
  context: Readings
): NodeState => {
  const previous = state.stores.get(peer)
  if (previous === storeId) return state
  const next = { ...state, stores: new Map(state.stores).set(peer, storeId) }
  return previous !== undefined && isLeader(next) && next.role.progress.get(peer) !== undefined
    ? withProgress(next, [peer], context)
    : next
}

/**
 * Tracks the progress of these peers from scratch. A new round distinguishes their replies from earlier ones,
 * which may still be in flight. Removed members keep their progress until {@link onHeartbeatDue}.
 */
const withProgress = (state: LeaderState, peers: ReadonlyArray<NodeId>, context: Readings): NodeState => {
  const round = state.role.round + 1
  const unknown = Progress.initial({
    nextIndex: LogIndex.plus(state.log.lastIndex, 1),
    firstRound: round,
    nowMillis: context.nowMillis
  })
  const progress = peers.reduce((known, peer) => known.with(peer, unknown), state.role.progress)
  return { ...state, role: { ...state.role, progress, round } }
}

/**
 * The commit index has advanced from `before`. If that commits a configuration, its change continues or
 * completes. A new leader does the same for a configuration that was already committed, on the first commit
 * of its own term.
 */
export const onCommitted = (before: LogIndex.LogIndex, state: NodeState, context: StepContext): NodeState => {
  const { index, membership } = Configurations.latest(state.configurations)
  if (!isLeader(state) || index > state.commitIndex) return state
  if (index <= before && before >= state.role.termStartIndex) return state
  if (membership._tag === "Joint") return append(state, leaveJoint(membership), context)
  if (index > before) context.emit({ _tag: "MembershipSettled", index, membership })
  if (countsAsVoter(state, state.self)) return state
  LeadershipTransfer.nominateSuccessor(state, context)
  return Election.stepDown(state, { _tag: "NotAVoter" }, context)
}

/** On each heartbeat: promotes learners that have caught up, and stops replicating to removed members. */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state)) return state
  const staying = withoutRemovedPeers(state, context)
  // Tries every learner, so that an unreachable one does not block those after it.
  for (const { autoPromote, id } of staying.membership.learners) {
    if (autoPromote !== true) continue
    const next = nextMembership(staying, { _tag: "Promote", nodeId: id }, context)
    if (isMembership(next)) return append(staying, next, context)
  }
  return staying
}

/**
 * A removed node receives the log up to its removal and the commit index, so that it starts no elections.
 * Replication to it stops one heartbeat later, or when it has not responded for an election timeout.
 */
const withoutRemovedPeers = (state: LeaderState, context: Readings): LeaderState => {
  const { progress, committedConfigurationIndex } = state.role
  const index = latestIndex(state)
  const isFinished = (peer: NodeId, { matchIndex, contactMillis }: Progress.Progress): boolean =>
    !Membership.isMember(state.membership, peer) &&
    (Math.min(committedConfigurationIndex, matchIndex) >= index ||
      context.nowMillis - contactMillis >= state.config.electionTimeoutMillis)
  const staying = progress.filter((known, peer) => !isFinished(peer, known))
  const committedIndex = index <= state.commitIndex ? index : committedConfigurationIndex
  if (staying.size === progress.size && committedIndex === committedConfigurationIndex) return state
  return { ...state, role: { ...state.role, progress: staying, committedConfigurationIndex: committedIndex } }
}

// The membership that results from a change, or why the change is invalid. If at most one voter is added or
// removed, every majority of the old voters overlaps with every majority of the new ones, and one step is
// enough (thesis, section 4.1). Any other change of voters uses a joint membership, in which both sets must
// agree (paper, section 6).

/** A membership that is not joint. */
export type Simple = Extract<Membership.Membership, { readonly _tag: "Simple" }>

type Next = Membership.Membership | MembershipRejection

type Stores = NodeState["stores"]

/** The membership after `change`; joint if one step is not enough. */
const applyChange = (now: Simple, change: MembershipChange, stores: Stores): Next => {
  switch (change._tag) {
    case "AddLearner": {
      const { nodeId: id, address, autoPromote } = change
      const learner = toLearner({ id, address }, autoPromote)
      return Membership.isMember(now, id)
        ? { _tag: "AlreadyMember", nodeId: id }
        : (addressTaken(now, learner) ?? { ...now, learners: [...now.learners, learner] })
    }
    case "Promote":
      return promote(now, change.nodeId, stores)
    case "Demote":
      return demote(now, change)
    case "Remove":
      return remove(now, change.nodeId)
    case "ReplaceVoters":
      return replaceVoters(now, change.voters, change.mayRemove ?? [], stores)
    case "Move":
      return move(now, { id: change.nodeId, address: change.address })
  }
}

/** Whether {@link applyChange} returned a membership. */
const isMembership = (next: Next): next is Membership.Membership =>
  next._tag === "Simple" || next._tag === "Joint"

/** The membership after a joint one: only the new voters (paper, section 6: C-new). */
const leaveJoint = ({ voters, learners }: Membership.Membership): Simple => ({
  _tag: "Simple",
  voters,
  learners
})

const promote = (now: Simple, nodeId: NodeId, stores: Stores): Next => {
  if (Membership.isVoter(now, nodeId)) return { _tag: "AlreadyVoter", nodeId }
  const learner = now.learners.find(({ id }) => id === nodeId)
  if (learner === undefined) return { _tag: "NotAMember", nodeId }
  return {
    ...now,
    voters: [...now.voters, toVoter(learner, stores)],
    learners: without(now.learners, nodeId)
  }
}

const demote = (now: Simple, change: Extract<MembershipChange, { readonly _tag: "Demote" }>): Next => {
  const { autoPromote, nodeId, storeId } = change
  if (!Membership.isMember(now, nodeId)) return { _tag: "NotAMember", nodeId }
  const voter = now.voters.find(({ id }) => id === nodeId)
  if (voter === undefined) return { _tag: "AlreadyLearner", nodeId }
  if (storeId !== undefined && storeId !== voter.storeId) return { _tag: "NothingToChange" }
  const voters = without(now.voters, nodeId)
  return voters.length === 0
    ? { _tag: "NoVoterLeft" }
    : { ...now, voters, learners: [...now.learners, toLearner(voter, autoPromote)] }
}

const remove = (now: Simple, nodeId: NodeId): Next => {
  if (!Membership.isMember(now, nodeId)) return { _tag: "NotAMember", nodeId }
  const voters = without(now.voters, nodeId)
  return voters.length === 0
    ? { _tag: "NoVoterLeft" }
    : { ...now, voters, learners: without(now.learners, nodeId) }
}

const replaceVoters = (
  now: Simple,
  named: ReadonlyArray<NodeId>,
  mayRemove: ReadonlyArray<NodeId>,
  stores: Stores
): Next => {
  if (named.length === 0) return { _tag: "NoVoterLeft" }
  const members = [...now.voters, ...now.learners.map((learner) => toVoter(learner, stores))]
  const voters: Array<Voter> = []
  for (const nodeId of named) {
    const member = members.findLast(({ id }) => id === nodeId)
    if (member === undefined) return { _tag: "NotAMember", nodeId }
    if (voters.includes(member)) return { _tag: "NamedTwice", nodeId }
    voters.push(member)
  }
  const nodeIds = now.voters
    .map(({ id }) => id)
    .filter((id) => !named.includes(id) && !mayRemove.includes(id))
  if (nodeIds.length > 0) return { _tag: "RemovalNotNamed", nodeIds }
  const learners = now.learners.filter(({ id }) => !named.includes(id))
  const kept = now.voters.filter(({ id }) => named.includes(id)).length
  // The number of voters that are added or removed.
  switch (now.voters.length + voters.length - 2 * kept) {
    case 0:
      return { _tag: "NothingToChange" }
    case 1:
      return { _tag: "Simple", voters, learners }
    default:
      return { _tag: "Joint", voters, outgoing: now.voters, learners }
  }
}

const move = (now: Simple, moved: Member): Next => {
  const member = Membership.allMembers(now).find(({ id }) => id === moved.id)
  if (member === undefined) return { _tag: "NotAMember", nodeId: moved.id }
  if (member.address === moved.address) return { _tag: "NothingToChange" }
  const at = <A extends Member>(list: ReadonlyArray<A>): ReadonlyArray<A> =>
    list.map((one) => (one.id === moved.id ? { ...one, address: moved.address } : one))
  return addressTaken(now, moved) ?? { ...now, voters: at(now.voters), learners: at(now.learners) }
}

const addressTaken = (now: Simple, { id, address }: Member): MembershipRejection | undefined => {
  const other = Membership.allMembers(now).find((member) => member.address === address && member.id !== id)
  return other === undefined ? undefined : { _tag: "AddressTaken", address, by: other.id }
}

const without = <A extends Member>(members: ReadonlyArray<A>, id: NodeId): ReadonlyArray<A> =>
  members.filter((member) => member.id !== id)

/**
 * The voter is bound to the store whose progress the leader has been tracking. A learner with no known store
 * is rejected as lagging.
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
