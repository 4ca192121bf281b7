/**
 * A slow disk is not a dead one. When all disks are slow, no other leader would do better, and an election
 * cannot finish within the election timeout, because votes must be durable. So the timeouts that depend on a
 * disk grow with the latency of the node's own recent writes. They are unchanged as long as a write takes at
 * most a quarter of the election timeout.
 */
import type { Persisted } from "./Event.ts"
import type { NodeState, Readings } from "./NodeState.ts"

/**
 * An election takes up to four writes in a row: the candidate and the voter each finish a write in progress,
 * and then store their vote.
 */
const writesPerTimeout = 4

/** The longest stretched timeout, in election timeouts. */
const maxStretch = 20

/**
 * Writes that finished this many election timeouts ago say nothing about the disk. This is longer than any
 * election.
 */
const forgetAfter = 3 * maxStretch

/** Records how long a write took. */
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
 * How long a write may take before the disk counts as stalled. One quick write among slow ones does not
 * shorten the limit.
 */
export const stallTimeoutMillis = (state: NodeState, nowMillis: number): number =>
  stretched(state, Math.max(state.recentWrites.lastMillis, state.recentWrites.previousMillis), nowMillis)

/** The election timeout of a node without a leader. It takes two slow writes in a row to stretch it. */
export const electionTimeoutMillis = (state: NodeState, nowMillis: number): number =>
  stretched(state, Math.min(state.recentWrites.lastMillis, state.recentWrites.previousMillis), nowMillis)

const stretched = ({ config, recentWrites }: NodeState, writeMillis: number, nowMillis: number): number => {
  const timeoutMillis = config.electionTimeoutMillis
  if (nowMillis - recentWrites.endedMillis >= forgetAfter * timeoutMillis) return timeoutMillis
  return Math.min(
    Math.max(timeoutMillis, Math.ceil(writesPerTimeout * writeMillis)),
    maxStretch * timeoutMillis
  )
}
