/**
 * Leases let a leader confirm reads without a round of messages (thesis, section 6.4.1).
 *
 * With `leaseReads`, a node that hears from a leader promises not to vote for any other candidate for an
 * election timeout. So no other leader can be elected for that long after the start of a confirmed round (see
 * ReadIndex). The lease is shorter by `maxClockDriftPercent`, because clocks may run at different rates. A
 * follower keeps its promise when its role changes, and for an election timeout after a restart, because it
 * may have made a promise before it went down. A leader that has sent `TimeoutNow` has no lease for the rest
 * of its term, because that message may arrive at any time.
 */
import type { Leader, NodeState, Readings } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"
import * as Quorum from "./Quorum.ts"

/**
 * Whether `leaseReads` is on and, within the last election timeout, this node either heard from a leader or
 * started (in which case it may have heard from one just before). If so, it grants no votes, except in a
 * leadership transfer.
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

/**
 * The start time of the newest round that a quorum has confirmed. The leader itself counts as always
 * confirming.
 */
const confirmedMillis = (state: NodeState, role: Leader): number =>
  Quorum.reachedByMajority(state, (voter) =>
    voter === state.self
      ? Number.POSITIVE_INFINITY
      : (role.progress.get(voter)?.confirmedMillis ?? Number.NEGATIVE_INFINITY)
  )

/**
 * Records the start of a round. Every heartbeat starts a round, which renews the lease, and shows whether a
 * learner is keeping up (see Reconfiguration) and what has crossed a link (see SlowLink).
 */
export const onRoundBegun = (state: NodeState, context: Readings): NodeState => {
  const { role, config } = state
  if (role._tag !== "Leader") return state
  const since = context.nowMillis - config.electionTimeoutMillis
  // Older rounds can no longer extend the lease.
  const recent = role.roundStarts.filter(({ startMillis }) => startMillis > since)
  const start = { round: role.round, startMillis: context.nowMillis, lastIndex: state.log.lastIndex }
  return { ...state, role: { ...role, roundStarts: [...recent, start] } }
}

/** A peer has confirmed `round`, and with it all earlier rounds. */
export const confirm = (role: Leader, progress: Progress, round: number): Progress => {
  const start = role.roundStarts.findLast((known) => known.round <= round)
  if (start === undefined || start.startMillis <= progress.confirmedMillis) return progress
  return { ...progress, confirmedMillis: start.startMillis }
}
