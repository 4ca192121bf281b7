/**
 * Keeps a node whose wall clock is far ahead from leading, and measures how the members' clocks differ.
 *
 * A term begins at its leader's wall clock, and the log's time never goes back (see `Timestamps`). So a leader whose
 * clock is a year ahead would fire a year of timers, and leave the log ahead. A clock that is behind does no lasting harm.
 *
 * - A voter refuses a candidate whose clock is far ahead of both its own clock and its log. Its log alone would not do,
 *   because the cluster may have been off for a year; nor would its clock, which may be the wrong one.
 * - That candidate may be the only one that can win, so the voter gives in if no leader is elected for a while.
 * - A leader learns its peers' clocks from their acknowledgements. It does not transfer to a node that the voters would
 *   refuse, and tells each peer how far its clock is from the majority's.
 *
 * The rules only withhold votes and transfers, so safety does not depend on them.
 */
import type { NodeId } from "../model/NodeId.ts"
import type { PreVote, RequestVote } from "../model/RaftMessage.ts"
import { isLeader, type LeaderState, type NodeState, type Readings, type StepContext } from "./NodeState.ts"
import * as Quorum from "./Quorum.ts"
import * as Timestamps from "./Timestamps.ts"

/** How far a candidate's clock may be ahead. A clock that only lacks a time service takes months to drift so far. */
const maxAheadMillis = 5 * 60_000

const giveInAfterElectionTimeouts = 10

/** Messages have 32 bits for a skew, which is 68 years. */
const maxSkewSeconds = 2 ** 31 - 1

/** This node's wall clock as messages carry it: a natural number. */
export const reportedMillis = ({ wallMillis }: Readings): number => Math.max(0, Math.floor(wallMillis))

/**
 * Decides on a vote or pre-vote that this node would otherwise grant.
 *
 * The time until it gives in counts from its first refusal since it had a leader. Counted from the loss of the leader, a
 * node that has waited alone would give in to the first peer that starts, although it could win itself.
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
 * Whether this leader expects that `peer` would lose an election because of its clock. It compares with the majority's
 * clock, so that a leader whose own clock is behind can still hand over.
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

/** Whole seconds, because a reading is as old as the message that brought it. */
const toSkewSeconds = (millis: number): number =>
  Math.max(-maxSkewSeconds, Math.min(millis / 1000, maxSkewSeconds)) | 0

/** The time that the clocks of a majority have reached: their median. A leader whose voters do not count goes by its own. */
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
