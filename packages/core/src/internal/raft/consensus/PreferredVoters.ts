/**
 * Whether the preferred leaders keep up with the leader. Each has a record of its own, so that the restart or
 * lag of one says nothing about another.
 *
 * That is measured in rounds, as for a new server (thesis, section 4.2.1): within an election timeout the
 * voter must acknowledge all entries that the leader had when the round began. Its state machine must keep up
 * too, because a leader that is still replaying its log or restoring a snapshot cannot answer calls.
 */
import type { LogIndex } from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import * as ClockSkew from "./ClockSkew.ts"
import {
  type PreferredVoter,
  countsAsVoter,
  type LeaderState,
  type NodeState,
  type Readings,
  type StepContext
} from "./NodeState.ts"

/** The records of a new leader, whose first round is for the no-op of its term. */
export const initial = (
  { self, succession }: NodeState,
  noOpIndex: LogIndex,
  { appliedIndex, nowMillis }: StepContext
): ReadonlyArray<PreferredVoter> =>
  succession.preferredLeaders
    .filter((peer) => peer !== self)
    .map((peer) => ({
      peer,
      roundIndex: noOpIndex,
      roundMillis: nowMillis,
      appliedIndex,
      previousAppliedIndex: appliedIndex,
      firstAppliedIndex: appliedIndex,
      sinceMillis: nowMillis,
      phase: "Steady"
    }))

/** On each heartbeat: notes a round that is overdue, and begins the next round if this one is complete. */
export const advance = (state: LeaderState, voter: PreferredVoter, context: StepContext): PreferredVoter => {
  const isLate = isRoundOverdue(state, voter, context)
  const checked = isLate ? interrupt(voter, context) : voter
  if (!isRoundComplete(state, voter)) return checked
  return {
    ...checked,
    roundIndex: state.log.lastIndex,
    roundMillis: context.nowMillis,
    appliedIndex: context.appliedIndex,
    previousAppliedIndex: voter.appliedIndex,
    phase: checked.phase === "Behind" && !isLate ? "Recovered" : checked.phase
  }
}

export const interrupt = (voter: PreferredVoter, { nowMillis }: Readings): PreferredVoter => ({
  ...voter,
  sinceMillis: nowMillis,
  phase: "Behind"
})

/** Whether the peer is a voter that could win an election, and completes its rounds on time. */
export const keepsUp = (state: LeaderState, voter: PreferredVoter, context: Readings): boolean =>
  voter.phase !== "Behind" &&
  isReplicatingVoter(state, voter.peer) &&
  !isRoundOverdue(state, voter, context) &&
  !ClockSkew.isFarAhead(state, voter.peer, context)

const isRoundOverdue = (
  { config }: LeaderState,
  { roundMillis }: PreferredVoter,
  { nowMillis }: Readings
): boolean => nowMillis - roundMillis >= config.electionTimeoutMillis

const isReplicatingVoter = (state: LeaderState, peer: NodeId): boolean =>
  countsAsVoter(state, peer) && state.role.progress.get(peer)?.mode === "Replicate"

/**
 * Without new entries, only a reply shows that the peer is still there. A follower replies to a commit index
 * before it applies the entries, so its applied index is compared with the leader's from one round earlier.
 */
const isRoundComplete = (state: LeaderState, voter: PreferredVoter): boolean => {
  const { peer, previousAppliedIndex, roundIndex, roundMillis } = voter
  const progress = state.role.progress.get(peer)
  if (progress === undefined || !isReplicatingVoter(state, peer)) return false
  return (
    progress.matchIndex >= roundIndex &&
    progress.appliedIndex >= previousAppliedIndex &&
    progress.contactMillis >= roundMillis
  )
}
