/**
 * A node whose state machine still replays the log or restores a snapshot should not lead: a leader answers no call until
 * it has applied the first entry of its term (paper, section 8).
 *
 * Three rules prefer a node that can serve. None affects safety, and none leaves the cluster without a leader:
 *
 * - A follower with unapplied entries lets the others start an election first (`ElectionTimeout.deadlineWhileReplaying`).
 * - A transfer without a target goes to the voter that has applied the most (`LeadershipTransfer.bestSuccessor`).
 * - A node that leads nevertheless, because only it had the newest entries, hands over as soon as a voter can serve.
 */
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import { isLeader, type NodeState, type StepContext } from "./NodeState.ts"

/**
 * Transfers leadership if this leader has not applied the first entry of its term, and another voter has. That voter
 * reported it in a reply to a heartbeat, so this node is at least a round trip behind it.
 */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state) || context.appliedIndex >= state.role.termStartIndex) return state
  const to = LeadershipTransfer.bestSuccessor(state, context)
  if (to === undefined || state.role.progress.get(to)!.appliedIndex < state.role.termStartIndex) return state
  return LeadershipTransfer.isBusy(state) ? state : LeadershipTransfer.begin(state, to, context)
}
