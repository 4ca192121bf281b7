/**
 * When followers start their elections, in an order that rarely splits the vote. `Election` and
 * `FirstElection` take their deadlines from here.
 *
 * The paper draws every timeout from [t, 2t), where t is the election timeout (section 5.2, thesis 9.3). With
 * random draws the first election starts t/3 late on average. Followers of the same leader know each other,
 * so they take turns instead, in the order of `Succession`. A node's _rank_ is the number of voters before it
 * in that order. There are two schedules:
 *
 * - If the leader goes silent, each follower waits t, plus one _slot_ for each voter before it. A slot is
 *   normally a heartbeat interval long. This puts every voter's deadline between t and 2t after the leader's
 *   last message.
 * - If there is no reason to wait for t, because the connection to the leader has broken or the nodes have
 *   just started, the voters are _staggered_ by a fifth of a heartbeat interval.
 *
 * If nodes disagree about the order, or the first ones are down, the later ones still time out. A node's
 * second attempt uses a random timeout, as in the paper.
 */
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import { type NodeState, otherVoters, type Readings, type StepContext } from "./NodeState.ts"
import * as SlowDisk from "./SlowDisk.ts"
import * as Succession from "./Succession.ts"

/** Staggered elections are a fifth of a heartbeat interval apart. */
const staggerStepsPerHeartbeat = 5

/** How often in a heartbeat interval a follower that has timed out checks whether its replay has ended. */
const replayChecksPerHeartbeat = 10

/**
 * The number of `voters` before this node in the order, not counting `leader`. A node that is not among
 * `voters` comes after all of them.
 */
const rankAmong = (
  voters: ReadonlyArray<NodeId>,
  { self, succession }: NodeState,
  leader: NodeId | null
): number =>
  voters.includes(self)
    ? voters.filter((voter) => voter !== leader && Succession.precedes(succession, voter, self)).length
    : voters.length

/**
 * How long this node waits, in milliseconds, when all `candidates` may start an election at the same moment:
 * a fifth of a heartbeat interval for each voter among them that comes before it.
 */
export const delayAmong = (state: NodeState, candidates: ReadonlySet<NodeId>): number => {
  const voters = Membership.sortedVoterIds(state.membership).filter((voter) => candidates.has(voter))
  return staggerMillis(rankAmong(voters, state, null), state.config)
}

/**
 * How long a follower waits before its election, in milliseconds, when its connection to `leader` has just
 * broken.
 */
export const delayAfter = (state: NodeState, leader: NodeId): number =>
  staggerMillis(rankAmong(Membership.sortedVoterIds(state.membership), state, leader), state.config)

/** How long a node that has just started waits for a leader's heartbeat, in milliseconds. */
export const heartbeatDelay = (config: ResolvedConfig): number => staggerMillis(1, config)

const staggerMillis = (steps: number, { heartbeatIntervalMillis }: ResolvedConfig): number =>
  Math.floor((steps * heartbeatIntervalMillis) / staggerStepsPerHeartbeat)

/**
 * The length of one slot: a heartbeat interval, or less if the slots of all voters would not fit between t
 * and 2t. `voterCount` is 0 on a joining node that does not know the members yet.
 */
const slotMillis = (voterCount: number, config: ResolvedConfig): number =>
  Math.min(config.heartbeatIntervalMillis, config.electionTimeoutMillis / (voterCount || 1))

/**
 * The election deadline of a follower that has just heard from `leader`. It is drawn from the first half of
 * the follower's slot; the second half leaves time for its pre-votes before the next slot begins.
 */
export const deadlineAfter = (state: NodeState, leader: NodeId, { jitter, nowMillis }: Readings): number => {
  const { electionTimeoutMillis } = state.config
  const voters = Membership.sortedVoterIds(state.membership)
  const slotsToWait = rankAmong(voters, state, leader) + jitter / 2
  return nowMillis + electionTimeoutMillis + Math.floor(slotsToWait * slotMillis(voters.length, state.config))
}

/**
 * The new deadline of a node that has granted a pre-vote; never earlier than its current `deadlineMillis`.
 * The requester's election takes a few milliseconds, and a second candidate would delay it. So the slots
 * start again now, with one extra slot in front for the requester.
 */
export const deadlineAfterPreVote = (
  state: NodeState,
  deadlineMillis: number,
  { jitter, nowMillis }: Readings
): number => {
  const voters = Membership.sortedVoterIds(state.membership)
  const slotsToWait = rankAmong(voters, state, null) + 1 + jitter / 2
  const ownSlotMillis = nowMillis + Math.floor(slotsToWait * slotMillis(voters.length, state.config))
  // A requester that never receives the replies asks again and again. Without a limit, it could postpone this
  // node's election forever.
  const postponedMillis = Math.min(ownSlotMillis, latestDeadline(state))
  // With slow disks the node waits longer, because the requester asks for votes only once its own vote is
  // durable.
  const slowDiskExtraMillis =
    SlowDisk.electionTimeoutMillis(state, nowMillis) - state.config.electionTimeoutMillis
  return Math.max(deadlineMillis, postponedMillis + slowDiskExtraMillis)
}

/**
 * The new deadline of a follower that has timed out but has not applied all committed entries. It waits so
 * that a node that can serve calls goes first (see `Replay`), and checks again after a tenth of a heartbeat
 * interval.
 *
 * Returns `undefined` if the follower should campaign now. That is the case if it has applied everything, if
 * there is no other voter, or if 2t have passed: the others have then had their slots, and may be unable to
 * win because only this node has the newest entries.
 */
export const deadlineWhileReplaying = (state: NodeState, context: StepContext): number | undefined => {
  if (context.appliedIndex >= state.commitIndex || otherVoters(state).length === 0) return undefined
  const latestMillis = latestDeadline(state)
  const nextCheckMillis =
    context.nowMillis + Math.ceil(state.config.heartbeatIntervalMillis / replayChecksPerHeartbeat)
  return context.nowMillis < latestMillis ? Math.min(nextCheckMillis, latestMillis) : undefined
}

/**
 * The time until which a node lets others go first: 2t after the last message from a leader, or after the
 * node's start if there was none.
 */
const latestDeadline = ({ config, lastLeaderContactMillis, startMillis }: NodeState): number =>
  Math.max(lastLeaderContactMillis, startMillis) + 2 * config.electionTimeoutMillis
