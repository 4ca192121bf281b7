/**
 * Keeps a node whose wall clock is far ahead from leading, and measures how the members' clocks differ.
 *
 * A term's first timestamp comes from its leader's wall clock, and the log's time never goes back (see
 * `Timestamps`). So a leader whose clock is a year ahead would fire a year's worth of timers, and leave the
 * log's time in the future. A clock that is behind does no lasting harm.
 *
 * - A voter refuses a candidate whose clock is far ahead of both its own clock and its log. Neither is enough
 *   alone: the cluster may have been shut down for a year, and the voter's own clock may be the wrong one.
 * - That candidate may be the only one that can win, so the voter gives in if no leader is elected for a while.
 * - A leader learns its peers' clocks from their acknowledgements. It does not transfer leadership to a node
 *   that the voters would refuse, and it tells each peer how far its clock is from the majority's.
 *
 * The rules only withhold votes and transfers, so safety does not depend on them.
 */
import type { NodeId } from "../model/NodeId.ts"
import type { PreVote, RequestVote } from "../model/RaftMessage.ts"
import { isLeader, type LeaderState, type NodeState, type Readings, type StepContext } from "./NodeState.ts"
import * as Quorum from "./Quorum.ts"
import * as Timestamps from "./Timestamps.ts"

/**
 * How far a candidate's clock may be ahead. A clock that is merely unsynchronized takes months to drift this
 * far.
 */
const maxAheadMillis = 5 * 60_000

const giveInAfterElectionTimeouts = 10

/** Messages encode the skew in 32 bits, enough for 68 years. */
const maxSkewSeconds = 2 ** 31 - 1

/** This node's wall clock as messages carry it: a natural number. */
export const reportedMillis = ({ wallMillis }: Readings): number => Math.max(0, Math.floor(wallMillis))

/**
 * Decides on a vote or pre-vote that this node would otherwise grant.
 *
 * The wait before the node gives in starts at its first refusal since it last had a leader. If the wait
 * started when the leader was lost, a node that had been waiting alone would give in to the first peer to
 * start, even though it could win the election itself.
 */
export const checkCandidate = (
  state: NodeState,
  candidate: NodeId,
  request: PreVote | RequestVote,
  context: StepContext
): { readonly state: NodeState; readonly granted: boolean } => {
  const aheadMillis = request.wallMillis - Timestamps.atTermStart(state, context).logMillis
  if (aheadMillis <= maxAheadMillis) return { state, granted: true }
  if (state.role._tag === "Leader") return { state, granted: false }
  const { clockRefusalMillis, config, lastLeaderContactMillis } = state
  if (clockRefusalMillis === undefined || clockRefusalMillis < lastLeaderContactMillis) {
    context.emit({ _tag: "CandidateClockAhead", candidate, aheadMillis, granted: false })
    return { state: { ...state, clockRefusalMillis: context.nowMillis }, granted: false }
  }
  const granted =
    context.nowMillis - clockRefusalMillis >= giveInAfterElectionTimeouts * config.electionTimeoutMillis
  if (granted && request._tag === "RequestVote" && state.votedFor === null)
    context.emit({ _tag: "CandidateClockAhead", candidate, aheadMillis, granted })
  return { state, granted }
}

/**
 * Whether this leader expects that `peer` would lose an election because of its clock. It compares with the
 * majority's clock, so that a leader whose own clock is behind can still transfer leadership.
 */
export const isFarAhead = (state: NodeState, peer: NodeId, context: Readings): boolean => {
  if (!isLeader(state)) return false
  const acceptedMillis = Math.max(majorityClockMillis(state, context), Timestamps.lastTimestampMillis(state))
  return clockMillisOf(state, peer, context) - acceptedMillis > maxAheadMillis
}

/** A leader compares each member's clock with the majority's. Its appends carry the results to the peers. */
export const onHeartbeatDue = (state: NodeState, context: Readings): NodeState => {
  if (!isLeader(state)) return state
  const majorityMillis = majorityClockMillis(state, context)
  let { progress } = state.role
  for (const peer of progress.peers) {
    const known = progress.get(peer)!
    if (known.wallOffsetMillis === undefined) continue
    const clockSkewSeconds = toSkewSeconds(context.nowMillis + known.wallOffsetMillis - majorityMillis)
    if (clockSkewSeconds !== known.clockSkewSeconds)
      progress = progress.with(peer, { ...known, clockSkewSeconds })
  }
  const clockSkewSeconds = toSkewSeconds(context.wallMillis - majorityMillis)
  return { ...state, clockSkewSeconds, role: { ...state.role, progress } }
}

/** Truncates to whole seconds, because message delays make the readings imprecise. */
const toSkewSeconds = (millis: number): number =>
  Math.max(-maxSkewSeconds, Math.min(millis / 1000, maxSkewSeconds)) | 0

/**
 * The median of the voters' clocks: the time that a majority has reached. If too few voters count to form a
 * quorum, the leader uses its own clock.
 */
const majorityClockMillis = (state: LeaderState, context: Readings): number =>
  Quorum.isQuorum(state, () => true)
    ? Quorum.reachedByMajority(state, (voter) => clockMillisOf(state, voter, context))
    : context.wallMillis

/** A peer that has not answered in this term is assumed to agree with the leader. */
const clockMillisOf = (
  { role }: LeaderState,
  member: NodeId,
  { nowMillis, wallMillis }: Readings
): number => {
  const offsetMillis = role.progress.get(member)?.wallOffsetMillis
  return offsetMillis === undefined ? wallMillis : nowMillis + offsetMillis
}
