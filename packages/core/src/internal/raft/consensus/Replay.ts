/**
 * Moves the leadership away from a node whose state machine is behind. Such a node may still be _replaying_
 * its log after a restart, or restoring a snapshot. It should not lead, because a leader cannot answer calls
 * until it has applied the first entry of its term (paper, section 8).
 *
 * Three rules prefer a node that can serve calls, of which the last is in this file. None affects safety, and
 * none leaves the cluster without a leader:
 *
 * - A follower with unapplied entries lets the others start an election first
 *   (`ElectionTimeout.deadlineWhileReplaying`).
 * - A transfer without a target goes to a preferred leader that keeps up, or else to the voter that has
 *   applied the most (`LeadershipTransfer.bestSuccessor`).
 * - A node that becomes the leader anyway, because it alone had the newest entries, transfers leadership as
 *   soon as a voter can serve ({@link onHeartbeatDue}).
 *
 * A leader's state machine can also fall behind later, if its storage engine hangs or is slow. `EngineStall`
 * then uses {@link stallLimitMillis} and {@link findSuccessor} to move the leadership.
 */
import type { NodeId } from "../model/NodeId.ts"
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import { isLeader, type LeaderState, type NodeState, type Readings, type StepContext } from "./NodeState.ts"
import * as SlowDisk from "./SlowDisk.ts"

/**
 * Transfers leadership if this leader has not applied the first entry of its term, and another voter has. The
 * leader knows that from the voter's acknowledgements, so it is at least a round trip behind that voter.
 */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state) || context.appliedIndex >= state.role.termStartIndex) return state
  if (isInGracePeriod(state, context)) return state
  const to = findSuccessor(state, state.role.termStartIndex, context)
  if (to === undefined) return state
  return LeadershipTransfer.isBusy(state) ? state : LeadershipTransfer.begin(state, to, context)
}

/**
 * Whether this node is a preferred leader (see `PreferredLeader`) that a transfer has elected less than two
 * election timeouts ago.
 *
 * A preferred leader gets the leadership even if its state machine lags by up to two rounds of
 * `PreferredVoters`, each of which may take an election timeout. If it didn't get the same time to catch up
 * after the transfer, it would give the leadership away at once, and the leadership would go back and forth.
 */
const isInGracePeriod = ({ config, role, self, succession }: LeaderState, { nowMillis }: Readings): boolean =>
  role.transferredMillis !== undefined &&
  succession.preferredLeaders.includes(self) &&
  nowMillis - role.transferredMillis < 2 * config.electionTimeoutMillis

/**
 * A state machine counts as stalled after no fewer than this many election timeouts. A healthy storage engine
 * occasionally delays a write while it compacts, which should not cause a transfer.
 */
const stallInElectionTimeouts = 4

/** The best successor among the voters that have applied `index`. */
export const findSuccessor = (state: NodeState, index: number, context: Readings): NodeId | undefined =>
  LeadershipTransfer.bestSuccessor(state, context, ({ appliedIndex }) => appliedIndex >= index)

/**
 * How long a leader's state machine may be behind the others before the leader should transfer its leadership
 * (thesis, section 3.10).
 *
 * The limit is longer if this node's disk has been slow (see `SlowDisk`). And each of this node's
 * `recentTransfers` doubles it, because a command that is slow on every node must not make the leadership
 * bounce between them.
 */
export const stallLimitMillis = (state: NodeState, recentTransfers: number, nowMillis: number): number => {
  const baseMillis = Math.max(
    stallInElectionTimeouts * state.config.electionTimeoutMillis,
    SlowDisk.stallTimeoutMillis(state, nowMillis)
  )
  return baseMillis * 2 ** recentTransfers
}
