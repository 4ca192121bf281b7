/**
 * A leader hands leadership back to the preferred leader (thesis, section 3.10: "one or more servers may be
 * more suitable to lead the cluster than others").
 *
 * A transfer makes commands wait, so the preferred leader must first have kept up for a while. That is
 * measured in rounds, as for a new server (thesis, section 4.2.1): within an election timeout it must
 * acknowledge all entries that the leader had when the round began. Its state machine must keep up too,
 * because a leader that is still replaying its log or restoring a snapshot cannot answer calls. Each attempt
 * doubles the wait for the next, whether the transfer failed or the preferred leader failed soon after it.
 *
 * A leader that was itself elected by a transfer keeps its leadership until the preferred leader has been
 * disconnected or has fallen behind. So an operator's transfer stands, a node that is shutting down does not
 * get its leadership back, and members that prefer different nodes do not pass it around.
 */
import type { NodeId } from "../model/NodeId.ts"
import * as ClockSkew from "./ClockSkew.ts"
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import {
  countsAsVoter,
  type CatchUp,
  isLeader,
  isRoundOverdue,
  type LeaderState,
  type NodeState,
  type Readings,
  type StepContext
} from "./NodeState.ts"

/** How long the preferred leader must have kept up before the first attempt, in election timeouts. */
const firstWait = 5
const maxDoublings = 6
/** After this many election timeouts without an attempt, the backoff resets. */
const forgetAfter = 1200

/** Ends the preferred leader's round if it is complete, and begins a transfer if the wait is over. */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  const to = state.succession.preferredLeader
  if (!isLeader(state) || to === undefined || to === state.self) return state
  const { appliedIndex, nowMillis } = context
  const checked = isRoundOverdue(state, context) ? interrupted(state, context) : state
  if (!isRoundComplete(checked, to)) return checked
  const next = withCatchUp(checked, {
    roundIndex: state.log.lastIndex,
    roundMillis: nowMillis,
    appliedIndex,
    previousAppliedIndex: state.role.catchUp.appliedIndex
  })

  const { electionTimeoutMillis } = state.config
  const { attempts, lastMillis } = state.handBacks
  const recent = nowMillis - lastMillis < forgetAfter * electionTimeoutMillis ? attempts : 0
  const waitMillis = firstWait * 2 ** Math.min(recent, maxDoublings) * electionTimeoutMillis
  if (nowMillis - Math.max(next.role.catchUp.sinceMillis, lastMillis) < waitMillis) return next
  if (next.role.catchUp.keepsLeadership || LeadershipTransfer.isBusy(next)) return next
  if (ClockSkew.isFarAhead(next, to, context)) return next
  const counted = { ...next, handBacks: { attempts: recent + 1, lastMillis: nowMillis } }
  return LeadershipTransfer.begin(counted, to, context)
}

/** The connection to a peer broke. A restart may be too fast for a round to become overdue. */
export const onPeerLost = (state: NodeState, peer: NodeId, context: Readings): NodeState =>
  isLeader(state) && peer === state.succession.preferredLeader ? interrupted(state, context) : state

/**
 * The preferred leader, if it is currently keeping up with this leader. It is the default target of a
 * transfer.
 */
export const ifCaughtUp = (state: NodeState, context: Readings): NodeId | null => {
  const to = state.succession.preferredLeader
  if (!isLeader(state) || to === undefined || !isReplicatingVoter(state, to)) return null
  return isRoundOverdue(state, context) || ClockSkew.isFarAhead(state, to, context) ? null : to
}

const isReplicatingVoter = (state: LeaderState, peer: NodeId): boolean =>
  countsAsVoter(state, peer) && state.role.progress.get(peer)?.mode === "Replicate"

/**
 * Without new entries, only a reply shows that the peer is still there. A follower replies to a commit index
 * before it applies the entries, so its applied index is compared with the leader's from one round earlier.
 */
const isRoundComplete = (state: LeaderState, peer: NodeId): boolean => {
  const { previousAppliedIndex, roundIndex, roundMillis } = state.role.catchUp
  const progress = state.role.progress.get(peer)
  if (progress === undefined || !isReplicatingVoter(state, peer)) return false
  return (
    progress.matchIndex >= roundIndex &&
    progress.appliedIndex >= previousAppliedIndex &&
    progress.contactMillis >= roundMillis
  )
}

const interrupted = (state: LeaderState, { nowMillis }: Readings): LeaderState =>
  withCatchUp(state, { sinceMillis: nowMillis, keepsLeadership: false })

const withCatchUp = (state: LeaderState, change: Partial<CatchUp>): LeaderState => ({
  ...state,
  role: { ...state.role, catchUp: { ...state.role.catchUp, ...change } }
})
