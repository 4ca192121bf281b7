/**
 * Heartbeats, and when a leader steps down by itself (thesis, section 6.2).
 *
 * A leader without contact to a quorum cannot commit anything, and may have been replaced. It steps down after an
 * election timeout, so that its clients look for the new leader. A leader with a hanging disk steps down, too.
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
import { quorumContactMillis } from "./Quorum.ts"

/** A heartbeat interval has passed: the leader sends a heartbeat to every peer, or steps down. */
export const onHeartbeatDue = (before: NodeState, context: StepContext): NodeState => {
  const state = withoutPause(before, context)
  const { role } = state
  if (role._tag !== "Leader") return state
  const silentMillis = context.nowMillis - quorumContactMillis(state, context)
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
 * After a pause of the whole process, its timers fire before it reads the messages that arrived meanwhile. The pause
 * must not count as silence of the peers or the disk. It is detected by a heartbeat that is an election timeout late.
 * For the disk a shorter block counts too, because a write needs several turns of the event loop, and each may be blocked.
 */
const withoutPause = (state: NodeState, context: Readings): NodeState => {
  const { role, config } = state
  if (role._tag !== "Leader") return state
  const pausedMillis = context.nowMillis - role.heartbeatMillis - config.heartbeatIntervalMillis
  if (pausedMillis <= config.heartbeatIntervalMillis / 2) return state
  const disk = {
    ...role.disk,
    sinceMillis: Math.min(context.nowMillis, role.disk.sinceMillis + pausedMillis)
  }
  if (pausedMillis <= config.electionTimeoutMillis) return { ...state, role: { ...role, disk } }
  const progress = role.progress.map((known) => ({
    ...known,
    contactMillis: Math.min(context.nowMillis, known.contactMillis + pausedMillis)
  }))
  return { ...state, role: { ...role, progress, disk } }
}

/**
 * When this node last received a message of a leader, or, as the leader, had contact with a quorum; `-Infinity` for
 * never.
 */
export const lastContactMillis = (state: NodeState, nowMillis: number): number =>
  state.role._tag === "Leader" ? quorumContactMillis(state, { nowMillis }) : state.lastLeaderContactMillis

/**
 * Makes a leader step down when its disk has made no progress for an election timeout. If the majority needs this disk,
 * nothing is committed, and the leader's heartbeats prevent an election; otherwise its queue of writes grows. It names a
 * successor first (thesis, section 3.10), so that clients wait only for an election and not for another timeout.
 */
export const checkDisk = (state: NodeState, context: StepContext): NodeState => {
  if (!isLeader(state)) return state
  const disk = diskProgress(state, context)
  const stalledMillis = context.nowMillis - disk.sinceMillis
  if (stalledMillis < state.config.electionTimeoutMillis) return { ...state, role: { ...state.role, disk } }
  LeadershipTransfer.nominateSuccessor(state, context)
  return Election.stepDown(state, { _tag: "DiskStalled", forMillis: stalledMillis }, context)
}

/** The disk's progress. The time restarts whenever a write has become durable or none is outstanding. */
const diskProgress = (state: LeaderState, context: Readings): Leader["disk"] => {
  const { durability, role } = state
  const { durableTicket, lastTicket } = durability
  // A single voter has no successor.
  const isAlone = otherVoters(state).length === 0
  const isMoving = isAlone || durableTicket === lastTicket || durableTicket > role.disk.durableTicket
  return isMoving ? { durableTicket, sinceMillis: context.nowMillis } : role.disk
}
