/**
 * Leases let a leader confirm reads without asking the other nodes (thesis, section 6.4.1). They are used
 * only with the option `leaseReads`, which is off by default because a lease read can miss a write if the
 * nodes' clocks drift too much, or if their settings differ.
 *
 * The leader numbers its _rounds_ of heartbeats, and a peer _confirms_ a round by echoing that number in a
 * reply (see `ReadIndex`). A node that hears from a leader also promises not to vote for an election timeout.
 * So once a quorum has confirmed a round, no other leader can be elected until an election timeout after the
 * start of that round. That time is the leader's _lease_. It is shortened by `maxClockDriftPercent`, because
 * the nodes' clocks may run at different rates.
 *
 * A node keeps its promise when its role changes. After a restart it also refuses to vote for an election
 * timeout, because it may have made a promise just before it went down.
 *
 * The promise does not apply to a leadership transfer. So a leader that has sent `TimeoutNow` has no lease
 * for the rest of its term, because that message may arrive at any time.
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

/**
 * When this node last made a promise, or may have made one. Its start counts as a promise unless the cluster
 * was created in this run, in which case there was no earlier leader.
 */
const latestPromiseMillis = ({ isClusterNew, lastLeaderContactMillis, startMillis }: NodeState): number =>
  isClusterNew ? lastLeaderContactMillis : Math.max(lastLeaderContactMillis, startMillis)

/** Whether this leader has a valid lease, and so can confirm a read without a round. */
export const isValid = (state: NodeState, role: Leader, context: Readings): boolean => {
  const { leaseReads, electionTimeoutMillis, maxClockDriftPercent } = state.config
  if (!leaseReads || role.timeoutNowSent) return false
  // Until a leader has committed an entry of its own term, its commit index may be too low for a read (paper,
  // section 8).
  if (state.commitIndex < role.termStartIndex) return false
  const leaseMillis = electionTimeoutMillis * (1 - maxClockDriftPercent / 100)
  return context.nowMillis - confirmedMillis(state, role) < leaseMillis
}

/**
 * The start time of the newest round that a quorum has confirmed. The leader counts as having confirmed every
 * round itself, so the lease of a sole voter never expires.
 */
const confirmedMillis = (state: NodeState, role: Leader): number =>
  Quorum.reachedByMajority(state, (voter) =>
    voter === state.self
      ? Number.POSITIVE_INFINITY
      : (role.progress.get(voter)?.confirmedMillis ?? Number.NEGATIVE_INFINITY)
  )

/**
 * Records when the leader's current round began. Every heartbeat begins a round, whose confirmation renews
 * the lease. The records are kept even without `leaseReads`, because they also show whether a learner is
 * keeping up (see `Reconfiguration`) and which entries have crossed a link (see `SlowLink`).
 */
export const onRoundBegun = (state: NodeState, context: Readings): NodeState => {
  const { role, config } = state
  if (role._tag !== "Leader") return state
  const timeoutAgoMillis = context.nowMillis - config.electionTimeoutMillis
  // Older rounds can no longer extend the lease.
  const recent = role.roundStarts.filter(({ startMillis }) => startMillis > timeoutAgoMillis)
  const start = { round: role.round, startMillis: context.nowMillis, lastIndex: state.log.lastIndex }
  return { ...state, role: { ...role, roundStarts: [...recent, start] } }
}

/**
 * Records that a peer has confirmed `round`, and with it all earlier rounds. Not every round has a recorded
 * start, so the newest recorded one up to `round` is used. A delayed reply never moves the peer's
 * `confirmedMillis` back.
 */
export const confirm = (role: Leader, progress: Progress, round: number): Progress => {
  const start = role.roundStarts.findLast((known) => known.round <= round)
  if (start === undefined || start.startMillis <= progress.confirmedMillis) return progress
  return { ...progress, confirmedMillis: start.startMillis }
}
