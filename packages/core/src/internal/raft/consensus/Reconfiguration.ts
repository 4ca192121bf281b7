/**
 * Membership changes (paper, section 6; thesis, chapter 4): when a leader may begin one, and how a change
 * ends. `MembershipChanges` computes the membership that the leader appends.
 *
 * A _configuration_ is a log entry with a membership, which takes effect as soon as it is appended. There is
 * at most one uncommitted configuration, and a leader does not begin a change until an entry of its own term
 * is committed. Otherwise two leaders could rely on majorities that do not overlap. A change that is not
 * allowed is refused with a reason, and appends nothing.
 *
 * If at most one voter is added or removed, every majority of the old voters overlaps with every majority of
 * the new ones, so one configuration is enough (thesis, section 4.1). Any other change of voters first
 * appends a _joint_ membership, in which both sets must agree (paper, section 6). When that is committed, the
 * current leader appends the final one, even if an earlier leader began the change.
 *
 * A leader that is no longer a voter stays in office until its removal or demotion is committed, and then
 * steps down.
 *
 * A voter is a node id together with a store (its data directory). A node that comes back with a different
 * store has lost its votes and entries, and counts as a different server (see `countsAsVoter`).
 */
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { MembershipChange, MembershipRejection } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import * as Configurations from "./Configurations.ts"
import * as Election from "./Election.ts"
import type { PeerIntroduced } from "./Event.ts"
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import { applyChange, type ChangeResult, isMembership, leaveJoint } from "./MembershipChanges.ts"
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

/** Handles a call that requests a membership change. The change begins immediately, or is refused. */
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

/** The membership that this leader would append for `change`, or the reason why it must not do so now. */
const nextMembership = (state: LeaderState, change: MembershipChange, context: Readings): ChangeResult => {
  const { membership } = state
  if (state.role.transfer !== undefined) return { _tag: "TransferInProgress", to: state.role.transfer.to }
  // A leader must first commit an entry of its own term. The single-server change algorithm was first
  // published without this rule (thesis, section 4.1, and the 2015 fix).
  if (state.commitIndex < state.role.termStartIndex)
    return { _tag: "NothingCommittedYet", term: state.currentTerm }
  const index = latestConfigurationIndex(state)
  if (index > state.commitIndex || membership._tag === "Joint") return { _tag: "ChangeInFlight", index }
  const next = applyChange(membership, change, state.stores)
  if (!isMembership(next)) return next
  return checkVoters(state, next, context) ?? next
}

const latestConfigurationIndex = (state: NodeState): LogIndex.LogIndex =>
  Configurations.latest(state.configurations).index

/**
 * Why the voters of `next` could not form a quorum right now, or `undefined` if they could. A change that
 * leaves the voters as they are needs no check.
 */
const checkVoters = (
  state: LeaderState,
  next: Membership.Membership,
  context: Readings
): MembershipRejection | undefined => {
  const ids = next.voters.map(({ id }) => id)
  const hasSameVoters = ids.every((id) => isVoter(state, id)) && ids.length === state.membership.voters.length
  if (hasSameVoters) return undefined
  return checkNewVotersCaughtUp(state, ids, context) ?? checkMajorityReachable(state, next, context)
}

const isVoter = (state: NodeState, id: NodeId): boolean => Membership.isVoter(state.membership, id)

/**
 * Refuses to make a learner a voter until it has caught up. A new voter that is behind could leave the
 * cluster without a quorum in the meantime (thesis, section 4.2.1).
 */
const checkNewVotersCaughtUp = (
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
 * Whether a learner is ready to become a voter. It must be healthy and have the latest configuration. It must
 * also either be keeping up, or be missing at most `maxPromotionLagBytes` of the committed entries.
 */
const hasCaughtUp = (state: LeaderState, learner: NodeId, context: Readings): boolean => {
  const progress = state.role.progress.get(learner)
  if (progress === undefined || progress.mode === "Probe") return false
  if (!isReachable(state, progress, context)) return false
  // A learner reports 0 until its state has passed the start check (docs/decisions/start-check.md). A new
  // voter that fails this check stops, and may leave the cluster without a quorum.
  if (progress.appliedIndex === LogIndex.zero) return false
  // A full learner gets no entries (see `Unapplied`), so it could not help to commit any.
  if (progress.isFull) return false
  if (progress.matchIndex < latestConfigurationIndex(state)) return false
  if (isKeepingUp(state, progress, context)) return true
  // Some of the missing entries are compacted, so the log can't tell their size.
  if (progress.matchIndex < state.log.base.index) return false
  const firstMissingIndex = LogIndex.plus(progress.matchIndex, 1)
  const missingBytes = RaftLog.bytesBetween(state.log, firstMissingIndex, state.commitIndex)
  return missingBytes <= state.config.maxPromotionLagBytes
}

/**
 * Whether a peer has acknowledged all entries that the leader had at a heartbeat less than an election
 * timeout ago (thesis, section 4.2.1).
 *
 * A limit in bytes alone would not do. However fast a peer is, the writes of the last round trip are always
 * unacknowledged, and on a busy leader they can exceed that limit.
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
 * Refuses a membership unless the leader can reach a majority of its voters. The membership would take effect
 * at once, and then nothing could be committed, not even a change that reverts it.
 */
const checkMajorityReachable = (
  state: LeaderState,
  next: Membership.Membership,
  context: Readings
): MembershipRejection | undefined => {
  const voters = next.voters.map(({ id }) => id)
  const reachable = voters.filter((id) => {
    if (!countsAsVoter(state, id, next)) return false
    const progress = state.role.progress.get(id)
    return id === state.self || (progress !== undefined && isReachable(state, progress, context))
  })
  return reachable.length < Quorum.majority(voters.length)
    ? { _tag: "QuorumUnreachable", voters, reachable }
    : undefined
}

/**
 * Whether a peer has acknowledged entries in this term, has replied within the last election timeout, and has
 * not disconnected since. The first condition is needed because a new `Progress` counts as responding before
 * the peer has ever replied.
 */
const isReachable = ({ config }: NodeState, progress: Progress.Progress, context: Readings): boolean =>
  progress.matchIndex > LogIndex.zero && Progress.isResponding(progress, config, context.nowMillis)

/**
 * Appends a configuration, which takes effect immediately, and starts to replicate to the members that it
 * adds.
 */
const append = (state: LeaderState, membership: Membership.Membership, context: StepContext): NodeState => {
  const payload = Membership.toPayload(membership)
  const appended = Replication.appendToLog(state, [{ kind: "Configuration", payload }], context)
  const added = peersOf(appended).filter((peer) => !Membership.isMember(state.membership, peer))
  return isLeader(appended) && added.length > 0 ? resetProgress(appended, added, context) : appended
}

/**
 * Records which store a peer has named in the introduction that begins its connection. If the store differs
 * from the peer's previous one, a leader forgets what the peer has acknowledged, because those entries are
 * not in the new store.
 */
export const onPeerIntroduced = (
  state: NodeState,
  { peer, storeId }: PeerIntroduced,
  context: Readings
): NodeState => {
  const previousStoreId = state.stores.get(peer)
  if (previousStoreId === storeId) return state
  const next = { ...state, stores: new Map(state.stores).set(peer, storeId) }
  // A peer that introduces itself for the first time has not acknowledged anything yet.
  if (previousStoreId === undefined) return next
  if (!isLeader(next) || next.role.progress.get(peer) === undefined) return next
  return resetProgress(next, [peer], context)
}

/**
 * Tracks the progress of these peers from scratch. Replies from their earlier membership or store may still
 * be in flight. So the leader begins a new round, a number that appends carry and replies echo, and ignores
 * their replies to earlier rounds.
 */
const resetProgress = (state: LeaderState, peers: ReadonlyArray<NodeId>, context: Readings): NodeState => {
  const round = state.role.round + 1
  const fresh = Progress.initial({
    nextIndex: LogIndex.plus(state.log.lastIndex, 1),
    firstRound: round,
    nowMillis: context.nowMillis
  })
  const progress = peers.reduce((all, peer) => all.with(peer, fresh), state.role.progress)
  return { ...state, role: { ...state.role, progress, round } }
}

/**
 * Continues or completes a membership change after the commit index has advanced from `previousCommitIndex`.
 *
 * A leader acts when the latest configuration has just been committed. A new leader also acts on the first
 * commit of its own term, because its predecessor may have committed a configuration, and then failed before
 * the next step.
 */
export const onCommitted = (
  previousCommitIndex: LogIndex.LogIndex,
  state: NodeState,
  context: StepContext
): NodeState => {
  const { index, membership } = Configurations.latest(state.configurations)
  if (!isLeader(state) || index > state.commitIndex) return state
  const isNewlyCommitted = index > previousCommitIndex
  const isFirstCommitOfTerm = previousCommitIndex < state.role.termStartIndex
  if (!isNewlyCommitted && !isFirstCommitOfTerm) return state
  if (membership._tag === "Joint") return append(state, leaveJoint(membership), context)
  if (isNewlyCommitted) context.emit({ _tag: "MembershipSettled", index, membership })
  if (countsAsVoter(state, state.self)) return state
  // This leader has no vote in the committed membership, so it makes way for a voter.
  LeadershipTransfer.nominateSuccessor(state, context)
  return Election.stepDown(state, { _tag: "NotAVoter" }, context)
}

/**
 * Stops replicating to removed members that need nothing more, and promotes the first learner that has
 * `autoPromote` and has caught up.
 */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state)) return state
  const pruned = forgetRemovedPeers(state, context)
  // Every learner is tried, so that an unreachable one does not block those after it.
  for (const { autoPromote, id } of pruned.membership.learners) {
    if (autoPromote !== true) continue
    const next = nextMembership(pruned, { _tag: "Promote", nodeId: id }, context)
    if (isMembership(next)) return append(pruned, next, context)
  }
  return pruned
}

/**
 * Drops the progress of removed members, which ends the replication to them.
 *
 * That can't happen right at the removal. A removed node must first get the log up to its removal, and learn
 * that this is committed, or it would start elections. So the leader waits until the node has acknowledged
 * the latest configuration, and an earlier heartbeat has announced that configuration as committed. It gives
 * up on a node that has been silent for an election timeout.
 */
const forgetRemovedPeers = (state: LeaderState, context: Readings): LeaderState => {
  const { progress, committedConfigurationIndex: announcedIndex } = state.role
  const latestIndex = latestConfigurationIndex(state)
  const canForget = (peer: NodeId, { matchIndex, contactMillis }: Progress.Progress): boolean => {
    if (Membership.isMember(state.membership, peer)) return false
    const isInformed = matchIndex >= latestIndex && announcedIndex >= latestIndex
    const isSilent = context.nowMillis - contactMillis >= state.config.electionTimeoutMillis
    return isInformed || isSilent
  }
  const remaining = progress.filter((peerProgress, peer) => !canForget(peer, peerProgress))
  // The heartbeat that is about to be sent carries the current commit index.
  const nextAnnouncedIndex = latestIndex <= state.commitIndex ? latestIndex : announcedIndex
  if (remaining.size === progress.size && nextAnnouncedIndex === announcedIndex) return state
  return {
    ...state,
    role: { ...state.role, progress: remaining, committedConfigurationIndex: nextAnnouncedIndex }
  }
}
