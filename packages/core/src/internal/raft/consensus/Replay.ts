/**
 * A node whose state machine is still replaying the log or restoring a snapshot should not lead: a leader
 * cannot answer calls until it has applied the first entry of its term (paper, section 8).
 *
 * Three rules prefer a node that can serve. None affects safety, and none leaves the cluster without a
 * leader:
 *
 * - A follower with unapplied entries lets the others start an election first
 *   (`ElectionTimeout.deadlineWhileReplaying`).
 * - A transfer without a target goes to a preferred leader that keeps up, or else to the voter that has applied
 *   the most (`LeadershipTransfer.bestSuccessor`).
 * - A node that becomes the leader anyway, because it alone had the newest entries, transfers leadership as
 *   soon as a voter can serve. A preferred leader that was elected by a transfer gets a grace period first.
 */
import type { NodeId } from "../model/NodeId.ts"
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import { isLeader, type LeaderState, type NodeState, type Readings, type StepContext } from "./NodeState.ts"
import * as SlowDisk from "./SlowDisk.ts"

/**
 * Transfers leadership if this leader has not applied the first entry of its term, and another voter has.
 * That voter reported it in a reply to a heartbeat, so this node is at least a round trip behind it.
 */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state) || context.appliedIndex >= state.role.termStartIndex) return state
  if (isInGracePeriod(state, context)) return state
  const to = findSuccessor(state, state.role.termStartIndex, context)
  if (to === undefined) return state
  return LeadershipTransfer.isBusy(state) ? state : LeadershipTransfer.begin(state, to, context)
}

/**
 * A preferred leader counts as keeping up while its state machine lags by up to two rounds of
 * `PreferredVoters`. It gets the same time after a transfer, or the leadership would go back and forth.
 */
const isInGracePeriod = ({ config, role, self, succession }: LeaderState, { nowMillis }: Readings): boolean =>
  role.transferredMillis !== undefined &&
  succession.preferredLeaders.includes(self) &&
  nowMillis - role.transferredMillis < 2 * config.electionTimeoutMillis

/**
 * A state machine counts as stalled after this many election timeouts. Storage engines occasionally delay a
 * write while they compact.
 */
const stallInElectionTimeouts = 4

/** The best successor among the voters that have applied `index`. */
export const findSuccessor = (state: NodeState, index: number, context: Readings): NodeId | undefined =>
  LeadershipTransfer.bestSuccessor(state, context, ({ appliedIndex }) => appliedIndex >= index)

/**
 * Whether a leader whose state machine has fallen `stalledMillis` behind the others should transfer its
 * leadership (thesis, section 3.10). A command that is slow on every node must not make leadership bounce
 * between nodes, so each of this node's recent `transfers` doubles the wait.
 */
export const isStalled = (state: NodeState, stalledMillis: number, transfers: number, nowMillis: number) => {
  const limitMillis = Math.max(
    stallInElectionTimeouts * state.config.electionTimeoutMillis,
    SlowDisk.stallTimeoutMillis(state, nowMillis)
  )
  return isLeader(state) && stalledMillis >= limitMillis * 2 ** transfers && !LeadershipTransfer.isBusy(state)
}
