/**
 * Stretches the timeouts that wait for a disk while this node's disk is slow.
 *
 * A slow disk is not a dead one. When all disks are slow, no other leader would do better. And an election
 * could never finish within the election timeout, because votes must be durable. So these timeouts grow with
 * the duration of the node's own last two writes. They stay at the configured election timeout as long as a
 * write takes at most a quarter of it.
 */
import type { Persisted } from "./Event.ts"
import type { NodeState, Readings } from "./NodeState.ts"

/**
 * A stretched timeout leaves time for this many writes. An election takes up to four in a row: the candidate
 * and the voter each finish a write in progress, and then store their vote.
 */
const writesPerTimeout = 4

/** The longest stretched timeout, in election timeouts. */
const maxElectionTimeouts = 20

/**
 * If the last write ended this long ago, the timeouts are no longer stretched, because the disk may have
 * recovered. This is longer than any election, whose random timeout is less than twice the stretched one.
 */
const forgetAfterElectionTimeouts = 3 * maxElectionTimeouts

/** Records how long a write took, if that was measured. */
export const onWritten = (
  state: NodeState,
  { writeMillis }: Persisted,
  { nowMillis }: Readings
): NodeState => {
  if (writeMillis === undefined) return state
  const previousMillis = state.recentWrites.lastMillis
  return { ...state, recentWrites: { lastMillis: writeMillis, previousMillis, endedMillis: nowMillis } }
}

/**
 * How long a write may take before the disk counts as stalled. It follows the slower of the last two writes,
 * so that one quick write among slow ones does not shorten the limit.
 */
export const stallTimeoutMillis = (state: NodeState, nowMillis: number): number =>
  stretchedTimeoutMillis(
    state,
    Math.max(state.recentWrites.lastMillis, state.recentWrites.previousMillis),
    nowMillis
  )

/**
 * The election timeout of a node without a leader. It follows the quicker of the last two writes, so that it
 * takes two slow writes in a row to stretch it, and an outlier can't delay a failover.
 */
export const electionTimeoutMillis = (state: NodeState, nowMillis: number): number =>
  stretchedTimeoutMillis(
    state,
    Math.min(state.recentWrites.lastMillis, state.recentWrites.previousMillis),
    nowMillis
  )

const stretchedTimeoutMillis = (
  { config, recentWrites }: NodeState,
  writeMillis: number,
  nowMillis: number
): number => {
  const timeoutMillis = config.electionTimeoutMillis
  const idleMillis = nowMillis - recentWrites.endedMillis
  if (idleMillis >= forgetAfterElectionTimeouts * timeoutMillis) return timeoutMillis
  const neededMillis = Math.ceil(writesPerTimeout * writeMillis)
  return Math.min(Math.max(timeoutMillis, neededMillis), maxElectionTimeouts * timeoutMillis)
}
