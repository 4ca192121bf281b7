/**
 * Entry timestamps (the log's time). State machines see them as the current time, which is therefore the same
 * on every node (thesis, section 6.3).
 *
 * They follow the leader's wall clock but never decrease, even when successive leaders' clocks differ. While
 * a leader is in office, the timestamps advance at 0.5 to 1.1 times the rate of its monotonic clock. So no
 * lease or timer expires early because a wall clock jumps ahead, and time does not stand still after a clock
 * jumps back.
 *
 * Monotonic clocks are assumed to run at most 1 % fast, so the log's time runs at most 10/9 as fast as true
 * time. Real clocks stay within 0.1 %, even while a time service is correcting them. `maxClockDriftPercent`
 * does not matter here: it is a separate, looser tolerance for lease reads.
 *
 * Only the first entry of a new leader may be far ahead of the entry before it, because the time without a
 * leader is unknown. An application can leave that gap out of its timeouts, and `ClockSkew` keeps a wrong
 * clock from causing one.
 */
import type { LogTime, NodeState, Readings } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

type Clocks = Pick<Readings, "nowMillis" | "wallMillis">

const slowest = 1 / 2
export const fastest = 11 / 10

/** The log's time when a leader's term begins. */
export const atTermStart = (state: NodeState, { nowMillis, wallMillis }: Readings): LogTime => ({
  logMillis: Math.max(wallMillis, lastTimestampMillis(state)),
  nowMillis
})

/** The log's time for the leader's next entries. */
export const next = (last: LogTime, { nowMillis, wallMillis }: Clocks): LogTime => {
  const passedMillis = nowMillis - last.nowMillis
  const earliest = last.logMillis + passedMillis * slowest
  const latest = last.logMillis + passedMillis * fastest
  return { logMillis: Math.min(Math.max(wallMillis, earliest), latest), nowMillis }
}

/**
 * The log's current time. Only the leader knows it; others estimate it from the majority's clock and their
 * last entry.
 */
export const current = (state: NodeState, clocks: Clocks): number =>
  state.role._tag === "Leader"
    ? next(state.role.logTime, clocks).logMillis
    : Math.max(clocks.wallMillis - state.clockSkewSeconds * 1000, lastTimestampMillis(state))

/** The timestamp of the last entry, which may be covered by a snapshot. */
export const lastTimestampMillis = (state: NodeState): number =>
  Math.max(RaftLog.lastTimestampMillis(state.log), state.snapshot?.lastTimestampMillis ?? 0)
