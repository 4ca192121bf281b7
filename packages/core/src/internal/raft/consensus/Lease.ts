/**
 * Leases, with which a leader confirms reads without a round of messages (thesis, section 6.4.1).
 *
 * With `leaseReads`, a node that receives messages of a leader promises to vote for no other candidate for an election
 * timeout. So for that long after the beginning of a confirmed round (see ReadIndex) no other leader can be elected. The
 * lease is shorter by `maxClockDriftPercent`, because clocks may run at different rates. A follower keeps its promise
 * when its role changes, and for an election timeout after a restart, because it may have made one before. A leader that
 * has sent `TimeoutNow` has no lease for the rest of its term, because that message may arrive at any time.
 */
import type { Leader, NodeState, Readings } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"
import * as Quorum from "./Quorum.ts"

/**
 * Whether `leaseReads` is on, and this node received a message of a leader within the last election timeout, or started
 * within it and may have received one before. Then it votes for no candidate, except in a leadership transfer.
 */
export const hasPromisedNotToVote = (state: NodeState, context: Readings): boolean =>
  state.config.leaseReads &&
  context.nowMillis - latestPromiseMillis(state) < state.config.electionTimeoutMillis

const latestPromiseMillis = ({ isClusterNew, lastLeaderContactMillis, startMillis }: NodeState): number =>
  isClusterNew ? lastLeaderContactMillis : Math.max(lastLeaderContactMillis, startMillis)

/** Whether this leader can confirm a read without a round. */
export const isValid = (state: NodeState, role: Leader, context: Readings): boolean => {
  const { leaseReads, electionTimeoutMillis, maxClockDriftPercent } = state.config
  if (!leaseReads || role.timeoutNowSent || state.commitIndex < role.termStartIndex) return false
  const leaseMillis = electionTimeoutMillis * (1 - maxClockDriftPercent / 100)
  return context.nowMillis - confirmedMillis(state, role) < leaseMillis
}

/** When the newest round that a quorum has confirmed began. The leader itself counts as always confirming. */
const confirmedMillis = (state: NodeState, role: Leader): number =>
  Quorum.reachedByMajority(state, (voter) =>
    voter === state.self
      ? Number.POSITIVE_INFINITY
      : (role.progress.get(voter)?.confirmedMillis ?? Number.NEGATIVE_INFINITY)
  )

/** Every heartbeat begins a round, which renews the lease. Records its start. */
export const onRoundBegun = (state: NodeState, context: Readings): NodeState => {
  const { role, config } = state
  if (role._tag !== "Leader" || !config.leaseReads) return state
  const since = context.nowMillis - config.electionTimeoutMillis
  // Older rounds can no longer give a lease.
  const recent = role.roundStarts.filter(({ startMillis }) => startMillis > since)
  return {
    ...state,
    role: { ...role, roundStarts: [...recent, { round: role.round, startMillis: context.nowMillis }] }
  }
}

/** A peer has confirmed `round`, and with it all earlier rounds. */
export const confirm = (role: Leader, progress: Progress, round: number): Progress => {
  const start = role.roundStarts.findLast((known) => known.round <= round)
  if (start === undefined || start.startMillis <= progress.confirmedMillis) return progress
  return { ...progress, confirmedMillis: start.startMillis }
}
