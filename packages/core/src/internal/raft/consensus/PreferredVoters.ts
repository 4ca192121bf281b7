/**
 * Tracks, on the leader, whether the preferred leaders keep up with it. These are the nodes that the operator
 * would rather see as the leader. `PreferredLeader` and `LeadershipTransfer` use the answer to choose a
 * successor. Each preferred leader has a `PreferredVoter` record of its own, so that the restart or lag of
 * one says nothing about another.
 *
 * Keeping up is measured in _rounds_, as for a new server (Raft thesis, section 4.2.1): within an election
 * timeout, the voter must acknowledge all entries that the leader had when the round began. Its state machine
 * must keep up too, because a leader that is still replaying its log or restoring a snapshot cannot answer
 * calls.
 *
 * A voter starts in the phase `Steady`. A late round or a broken connection makes it `Behind`, and the next
 * round that it completes on time makes it `Recovered`.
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

/**
 * The records with which a new leader starts. In the first round, each voter must acknowledge the no-op entry
 * of the new term.
 */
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

/**
 * Called at each heartbeat. Marks the voter as `Behind` if its round is overdue, and begins the next round if
 * the current one is complete. A late round continues until it is complete, but does not count as a
 * recovery.
 */
export const advance = (state: LeaderState, voter: PreferredVoter, context: StepContext): PreferredVoter => {
  const isLate = isRoundOverdue(state, voter, context)
  const checked = isLate ? interrupt(voter, context) : voter
  if (!isRoundComplete(state, voter)) return checked
  const hasRecovered = checked.phase === "Behind" && !isLate
  return {
    ...checked,
    roundIndex: state.log.lastIndex,
    roundMillis: context.nowMillis,
    appliedIndex: context.appliedIndex,
    previousAppliedIndex: voter.appliedIndex,
    phase: hasRecovered ? "Recovered" : checked.phase
  }
}

/**
 * Ends the voter's streak of rounds that were on time, because a round is late or its connection has broken.
 */
export const interrupt = (voter: PreferredVoter, { nowMillis }: Readings): PreferredVoter => ({
  ...voter,
  sinceMillis: nowMillis,
  phase: "Behind"
})

/**
 * Whether the peer is fit to take over: it is a voter, it completes its rounds on time, and its clock is not
 * so far ahead that it would lose the election.
 */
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
 * A round is complete when the peer is a voter to which the leader is replicating, and:
 *
 * - It has the entries that the leader had when the round began.
 * - It has applied what the leader had applied one round earlier. The current round's index would be too
 *   strict, because a follower replies to a new commit index before it applies the entries.
 * - It has replied since the round began. If there are no new entries, nothing else shows that it is still
 *   there.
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
