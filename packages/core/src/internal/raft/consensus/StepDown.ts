/**
 * A leader's heartbeat, and the two checks with which it steps down voluntarily (thesis, section 6.2).
 *
 * - With `checkQuorum`, a leader steps down when it has not heard from a quorum for an election timeout. It
 *   cannot commit anything, and may have been replaced, so its clients should look for the new leader.
 * - A leader also steps down when its disk has stalled and another voter's has not.
 */
import * as Election from "./Election.ts"
import * as LeadershipTransfer from "./LeadershipTransfer.ts"
import {
  isLeader,
  type Leader,
  type LeaderState,
  type NodeState,
  otherVoters,
  type Readings,
  type StepContext
} from "./NodeState.ts"
import { heardMillis } from "./Progress.ts"
import { quorumContactMillis } from "./Quorum.ts"
import * as SlowDisk from "./SlowDisk.ts"

/**
 * Called at each heartbeat interval. With `checkQuorum`, a leader that has lost its quorum steps down. Any
 * other leader begins a new round, for which `Replication.sendAppends` then sends a heartbeat to every peer.
 * The replies to that round also renew the lease (see `Lease`).
 */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const silentMillis = context.nowMillis - quorumContactMillis(state, context, heardMillis)
  if (state.config.checkQuorum && silentMillis >= state.config.electionTimeoutMillis) {
    return Election.stepDown(state, { _tag: "NoQuorum", forMillis: silentMillis }, context)
  }
  return {
    ...state,
    role: {
      ...role,
      heartbeatCount: role.heartbeatCount + 1,
      heartbeatMillis: context.nowMillis,
      round: role.round + 1
    }
  }
}

/**
 * When this node last heard from a leader, or, as the leader, had contact with a quorum; `-Infinity` if it
 * never has.
 */
export const lastContactMillis = (state: NodeState, nowMillis: number): number =>
  state.role._tag === "Leader" ? quorumContactMillis(state, { nowMillis }) : state.lastLeaderContactMillis

/**
 * Makes a leader step down when its disk has stalled and another voter's has not.
 *
 * If the majority needs this disk, nothing is committed, while the leader's heartbeats prevent an election.
 * If the majority doesn't need it, the leader's queue of writes keeps growing. The leader nominates a
 * successor first (thesis, section 3.10), so that clients wait only for an election, and not for an election
 * timeout as well.
 */
export const checkDisk = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state)) return state
  const disk = updateStallTimer(state, context)
  const stalledMillis = context.nowMillis - disk.sinceMillis
  const isStalled = stalledMillis >= SlowDisk.stallTimeoutMillis(state, context.nowMillis)
  if (!isStalled) return { ...state, role: { ...state.role, disk } }
  LeadershipTransfer.nominateSuccessor(state, context)
  return Election.stepDown(state, { _tag: "DiskStalled", forMillis: stalledMillis }, context)
}

/**
 * Whether another voter has stored entries that this leader has not. If none has, no successor would do
 * better.
 */
const isOvertaken = (state: LeaderState): boolean =>
  otherVoters(state).some(
    (voter) => (state.role.progress.get(voter)?.matchIndex ?? 0) > state.durability.durableIndex
  )

/**
 * The leader's last durable write, and the time since which its disk counts as stuck. That time restarts
 * whenever a write has become durable, or none is outstanding.
 *
 * It also restarts as long as no other voter is ahead. When all disks get slow together, one of them still
 * finishes first. If the timer had been running since the write began, the leader would step down at that
 * moment, in favor of a disk that is no faster.
 */
const updateStallTimer = (state: LeaderState, context: Readings): Leader["disk"] => {
  const { durability, role } = state
  const { durableSeq, lastSeq } = durability
  const isMoving = durableSeq === lastSeq || durableSeq > role.disk.durableSeq
  return isMoving || !isOvertaken(state) ? { durableSeq, sinceMillis: context.nowMillis } : role.disk
}
