/**
 * The election timeouts of followers, ordered so that they rarely split the vote.
 *
 * The paper draws every timeout from [t, 2t), where t is the election timeout (section 5.2, thesis 9.3). With
 * random draws the first election starts t/3 late on average. Followers of the same leader know each other,
 * so they start elections in the order of `Succession` instead, one heartbeat interval apart. No follower
 * waits less than t or more than 2t. If nodes disagree about the order, or the first ones are down, the later
 * ones still time out; a node's second attempt uses a random timeout.
 */
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import { type NodeState, otherVoters, type Readings, type StepContext } from "./NodeState.ts"
import * as SlowDisk from "./SlowDisk.ts"
import * as Succession from "./Succession.ts"

/**
 * The number of voters ahead of this node in the order, not counting `leader`. A node that is not a voter
 * comes after all voters.
 */
const slotAmong = (
  voters: ReadonlyArray<NodeId>,
  { self, succession }: NodeState,
  leader: NodeId | null
): number =>
  voters.includes(self)
    ? voters.filter((voter) => voter !== leader && Succession.precedes(succession, voter, self)).length
    : voters.length

/**
 * How long this node waits, in milliseconds, when all `candidates` may start an election at the same moment:
 * a fifth of a heartbeat interval for each candidate before it.
 */
export const delayAmong = (state: NodeState, candidates: ReadonlySet<NodeId>): number => {
  const voters = Membership.sortedVoterIds(state.membership).filter((voter) => candidates.has(voter))
  return delayOf(slotAmong(voters, state, null), state.config)
}

/** How long a follower that has just lost `leader` waits before its election, in milliseconds. */
export const delayAfter = (state: NodeState, leader: NodeId): number =>
  delayOf(slotAmong(Membership.sortedVoterIds(state.membership), state, leader), state.config)

/** How long a node that has just started waits for a leader's heartbeat, in milliseconds. */
export const heartbeatDelay = (config: ResolvedConfig): number => delayOf(1, config)

const delayOf = (slots: number, { heartbeatIntervalMillis }: ResolvedConfig): number =>
  Math.floor((slots * heartbeatIntervalMillis) / 5)

/** The length of one slot: a heartbeat interval, or less if the slots of all voters would exceed [t, 2t). */
const slotMillis = (voters: number, config: ResolvedConfig): number =>
  Math.min(config.heartbeatIntervalMillis, config.electionTimeoutMillis / (voters || 1))

/**
 * The election deadline of a follower that has just heard from `leader`. It is drawn from the first half of
 * the follower's slot; the second half leaves time for its pre-votes before the next slot begins.
 */
export const deadlineAfter = (state: NodeState, leader: NodeId, { jitter, nowMillis }: Readings): number => {
  const { electionTimeoutMillis } = state.config
  const voters = Membership.sortedVoterIds(state.membership)
  const slot = slotAmong(voters, state, leader)
  return (
    nowMillis +
    electionTimeoutMillis +
    Math.floor((slot + jitter / 2) * slotMillis(voters.length, state.config))
  )
}

/**
 * The new deadline of a follower that has granted a pre-vote. Its slot is counted from now, because an
 * election takes a few milliseconds and a second candidate would delay it. A node whose messages are being
 * lost may ask for pre-votes repeatedly, so the deadline is never postponed beyond 2t after the last message
 * from a leader. With slow disks the follower waits longer, because the candidate requests votes only once
 * its own vote is durable.
 */
export const deadlineAfterPreVote = (
  state: NodeState,
  deadlineMillis: number,
  { jitter, nowMillis }: Readings
): number => {
  const voters = Membership.sortedVoterIds(state.membership)
  const slots = slotAmong(voters, state, null) + 1 + jitter / 2
  const next = nowMillis + Math.floor(slots * slotMillis(voters.length, state.config))
  const diskMillis = SlowDisk.electionTimeoutMillis(state, nowMillis) - state.config.electionTimeoutMillis
  return Math.max(deadlineMillis, Math.min(next, latestDeadline(state)) + diskMillis)
}

/**
 * The new deadline of a follower that has timed out but has not applied all committed entries. It waits so
 * that a node that can serve calls goes first (see `Replay`). The follower checks again after a tenth of a
 * heartbeat interval. `undefined` if it must not wait any longer: the others have had their slots, and may
 * need its log.
 */
export const deadlineWhileReplaying = (state: NodeState, context: StepContext): number | undefined => {
  if (context.appliedIndex >= state.commitIndex || otherVoters(state).length === 0) return undefined
  const latest = latestDeadline(state)
  const next = context.nowMillis + Math.ceil(state.config.heartbeatIntervalMillis / 10)
  return context.nowMillis < latest ? Math.min(next, latest) : undefined
}

/** 2t after the last message from a leader, or after the node started. */
const latestDeadline = ({ config, lastLeaderContactMillis, startMillis }: NodeState): number =>
  Math.max(lastLeaderContactMillis, startMillis) + 2 * config.electionTimeoutMillis
