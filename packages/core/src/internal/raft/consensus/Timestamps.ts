/**
 * The _log's time_: the clock from which a leader takes the timestamps of its entries. State machines see an
 * entry's timestamp as the current time, which is therefore the same on every node (thesis, section 6.3).
 *
 * The log's time follows the leader's wall clock, but never decreases, even when successive leaders' clocks
 * differ. While a leader is in office, it advances at 0.5 to 1.1 times the rate of that leader's monotonic
 * clock. So a wall clock that jumps ahead doesn't expire all leases and timers at once, and time does not
 * stand still after a wall clock jumps back.
 *
 * Monotonic clocks are assumed to run at most 1 % fast, so the log's time runs at most 10/9 as fast as true
 * time. Real clocks stay within 0.1 %, even while a time service is correcting them. `maxClockDriftPercent`
 * does not matter here: it is a separate, looser tolerance for lease reads.
 *
 * The log's time can jump only at the first entry of a new leader, because that leader can't know for how
 * long there was none. An application can leave that gap out of its timeouts, and `ClockSkew` keeps a wrong
 * clock from causing one.
 */
import type { LogTime, NodeState, Readings } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

type Clocks = Pick<Readings, "nowMillis" | "wallMillis">

/** The lowest rate of the log's time, relative to the monotonic clock, while the wall clock is behind it. */
const slowest = 1 / 2

/**
 * The highest rate of the log's time, relative to the monotonic clock, while the wall clock is ahead of it.
 */
export const fastest = 11 / 10

/** The log's time when a leader's term begins: its wall clock, unless the last entry is later than that. */
export const atTermStart = (state: NodeState, { nowMillis, wallMillis }: Readings): LogTime => ({
  logMillis: Math.max(wallMillis, lastTimestampMillis(state)),
  nowMillis
})

/**
 * The log's time for the leader's next entries. It is as close to the wall clock as it can get from `last` at
 * the allowed rates.
 */
export const next = (last: LogTime, { nowMillis, wallMillis }: Clocks): LogTime => {
  const passedMillis = nowMillis - last.nowMillis
  const earliest = last.logMillis + passedMillis * slowest
  const latest = last.logMillis + passedMillis * fastest
  return { logMillis: Math.min(Math.max(wallMillis, earliest), latest), nowMillis }
}

/**
 * The log's current time. Only the leader knows it. Another node estimates it as the wall clock of the
 * majority, but no earlier than its own last entry.
 */
export const current = (state: NodeState, clocks: Clocks): number => {
  if (state.role._tag === "Leader") return next(state.role.logTime, clocks).logMillis
  const majorityWallMillis = clocks.wallMillis - state.clockSkewSeconds * 1000
  return Math.max(majorityWallMillis, lastTimestampMillis(state))
}

/** The timestamp of the last entry, which may be covered by a snapshot. */
export const lastTimestampMillis = (state: NodeState): number =>
  Math.max(RaftLog.lastTimestampMillis(state.log), state.snapshot?.lastTimestampMillis ?? 0)
