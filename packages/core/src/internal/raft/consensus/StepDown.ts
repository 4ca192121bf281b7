/**
 * Heartbeats, and when a leader steps down voluntarily (thesis, section 6.2).
 *
 * A leader that has lost contact with a quorum cannot commit anything, and may have been replaced. It steps
 * down after an election timeout, so that its clients look for the new leader. A leader whose disk has
 * stalled also steps down.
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

/** A heartbeat interval has passed: the leader sends a heartbeat to every peer, or steps down. */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const silentMillis = context.nowMillis - quorumContactMillis(state, context, heardMillis)
  if (state.config.checkQuorum && silentMillis >= state.config.electionTimeoutMillis) {
    return Election.stepDown(state, { _tag: "NoQuorum", forMillis: silentMillis }, context)
  }
  return {
    ...state,
    // Every heartbeat begins a round, which renews the lease (see ReadIndex).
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
 * Makes a leader step down when its disk has stalled and another voter's has not. If the majority needs this
 * disk, nothing is committed, and the leader's heartbeats prevent an election; otherwise its write queue
 * grows. The leader nominates a successor first (thesis, section 3.10), so that clients wait only for an
 * election and not for another timeout.
 */
export const checkDisk = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state)) return state
  const disk = diskProgress(state, context)
  const stalledMillis = context.nowMillis - disk.sinceMillis
  const isStalled = stalledMillis >= SlowDisk.stallTimeoutMillis(state, context.nowMillis)
  if (!isStalled) return { ...state, role: { ...state.role, disk } }
  LeadershipTransfer.nominateSuccessor(state, context)
  return Election.stepDown(state, { _tag: "DiskStalled", forMillis: stalledMillis }, context)
}

/**
 * Whether another voter has stored entries that this leader has not. Otherwise no successor would do better.
 */
const isOvertaken = (state: LeaderState): boolean =>
  otherVoters(state).some(
    (voter) => (state.role.progress.get(voter)?.matchIndex ?? 0) > state.durability.durableIndex
  )

/**
 * The disk's progress. The stall timer restarts whenever a write has become durable or none is outstanding.
 * It runs only while another disk is ahead: when all get slow together, one of them still finishes first.
 */
const diskProgress = (state: LeaderState, context: Readings): Leader["disk"] => {
  const { durability, role } = state
  const { durableSeq, lastSeq } = durability
  const isMoving = durableSeq === lastSeq || durableSeq > role.disk.durableSeq
  return isMoving || !isOvertaken(state) ? { durableSeq, sinceMillis: context.nowMillis } : role.disk
}
