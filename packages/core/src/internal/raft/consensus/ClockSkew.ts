/**
 * Keeps a node whose wall clock is far ahead from leading, and measures how the members' clocks differ.
 *
 * State machines see the timestamps of log entries, the _log's time_, as the current time. A term's first
 * timestamp comes from its leader's wall clock, and the log's time never goes back (see `Timestamps`). So a
 * leader whose clock is a year ahead would fire a year's worth of timers, and leave the log's time in the
 * future. A clock that is behind does no lasting harm.
 *
 * - A voter refuses a candidate whose clock is far ahead of both the voter's own clock and its last entry.
 *   The last entry alone is no measure, because the cluster may have been shut down for a year. Nor is the
 *   voter's clock alone, because it may be the one that is wrong.
 * - The refused candidate may be the only one that can win, so the voter gives in if no leader is elected for
 *   a while.
 * - A leader learns its peers' clocks from their acknowledgements. It does not transfer leadership to a node
 *   that the voters would refuse, and it tells each peer how far its clock is from the majority's.
 *
 * These rules only withhold votes and transfers, so Raft's safety does not depend on them.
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

/** How long a voter refuses candidates because of their clocks before it gives in. */
const giveInAfterElectionTimeouts = 10

/** Messages encode the skew in 32 bits, enough for 68 years. */
const maxSkewSeconds = 2 ** 31 - 1

/** This node's wall clock, converted to the natural number that messages require. */
export const reportedMillis = ({ wallMillis }: Readings): number => Math.max(0, Math.floor(wallMillis))

/**
 * Decides on a vote or pre-vote that this node would grant if the candidate's clock didn't matter. The
 * returned state differs from the given one only after the first refusal, whose time it records.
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
  // The later of this node's wall clock and the timestamp of its last entry.
  const ownMillis = Timestamps.atTermStart(state, context).logMillis
  const aheadMillis = request.wallMillis - ownMillis
  if (aheadMillis <= maxAheadMillis) return { state, granted: true }
  // A node gives in only to get a leader, so a leader never does.
  if (state.role._tag === "Leader") return { state, granted: false }

  const { clockRefusalMillis, config, lastLeaderContactMillis } = state
  const isFirstRefusal = clockRefusalMillis === undefined || clockRefusalMillis < lastLeaderContactMillis
  if (isFirstRefusal) {
    context.emit({ _tag: "CandidateClockAhead", candidate, aheadMillis, granted: false })
    return { state: { ...state, clockRefusalMillis: context.nowMillis }, granted: false }
  }

  const waitedMillis = context.nowMillis - clockRefusalMillis
  const granted = waitedMillis >= giveInAfterElectionTimeouts * config.electionTimeoutMillis
  // Warn when the vote is cast, but not for each pre-vote or repeated request.
  const isNewVote = request._tag === "RequestVote" && state.votedFor === null
  if (granted && isNewVote) context.emit({ _tag: "CandidateClockAhead", candidate, aheadMillis, granted })
  return { state, granted }
}

/**
 * Whether this leader expects that `peer` would lose an election because of its clock. The leader compares
 * that clock with the majority's rather than its own. Otherwise a leader whose own clock is behind would find
 * all peers far ahead, and could not transfer its leadership.
 */
export const isFarAhead = (state: NodeState, peer: NodeId, context: Readings): boolean => {
  if (!isLeader(state)) return false
  const referenceMillis = Math.max(majorityClockMillis(state, context), Timestamps.lastTimestampMillis(state))
  return clockMillisOf(state, peer, context) - referenceMillis > maxAheadMillis
}

/**
 * A leader updates each member's _skew_: how far that member's wall clock is ahead of the majority's. Its
 * appends carry the results to the peers.
 */
export const onHeartbeatDue = (state: NodeState, context: Readings): NodeState => {
  if (!isLeader(state)) return state
  const majorityMillis = majorityClockMillis(state, context)
  let { progress } = state.role
  for (const peer of progress.peers) {
    const known = progress.get(peer)!
    if (known.wallOffsetMillis === undefined) continue
    const peerClockMillis = context.nowMillis + known.wallOffsetMillis
    const peerSkewSeconds = toSkewSeconds(peerClockMillis - majorityMillis)
    if (peerSkewSeconds !== known.clockSkewSeconds)
      progress = progress.with(peer, { ...known, clockSkewSeconds: peerSkewSeconds })
  }
  const ownSkewSeconds = toSkewSeconds(context.wallMillis - majorityMillis)
  return { ...state, clockSkewSeconds: ownSkewSeconds, role: { ...state.role, progress } }
}

/** Truncates to whole seconds, because message delays make the readings imprecise. */
const toSkewSeconds = (millis: number): number => {
  const clampedSeconds = Math.max(-maxSkewSeconds, Math.min(millis / 1000, maxSkewSeconds))
  // Like `Math.trunc`, but never returns -0.
  return clampedSeconds | 0
}

/**
 * The median of the voters' wall clocks: the time that a majority has reached. There is no such time if too
 * few nodes count as voters to form a quorum (see `countsAsVoter`). Then the leader uses its own clock.
 */
const majorityClockMillis = (state: LeaderState, context: Readings): number =>
  Quorum.isQuorum(state, () => true)
    ? Quorum.reachedByMajority(state, (voter) => clockMillisOf(state, voter, context))
    : context.wallMillis

/**
 * The leader's estimate of what a member's wall clock shows now. For a peer that has not reported its clock
 * in this term, and for the leader itself, that is the leader's own wall clock.
 */
const clockMillisOf = (
  { role }: LeaderState,
  member: NodeId,
  { nowMillis, wallMillis }: Readings
): number => {
  const offsetMillis = role.progress.get(member)?.wallOffsetMillis
  return offsetMillis === undefined ? wallMillis : nowMillis + offsetMillis
}
