/**
 * How much of the log is removed from memory after a new snapshot (paper, section 7).
 *
 * A window of entries before the snapshot's end stays, so that followers that are a little behind cost no
 * disk reads. When there are no new writes, the log of a small state is emptied, which makes a restart fast.
 * No peer holds the log back: one that is behind the window is served from the disk (see CatchUp).
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { SnapshotTaken } from "./Event.ts"
import type { NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

/** The last index that can be removed from the log. */
export const lastToDrop = (
  state: NodeState,
  { snapshot, stateBytes = 0 }: SnapshotTaken
): LogIndex.LogIndex => {
  const { lastIndex, obsoleteIndex = LogIndex.zero } = snapshot
  return stateBytes <= leastWindowBytes && lastIndex === state.log.lastIndex
    ? lastIndex
    : LogIndex.max(obsoleteIndex, lastBeforeWindow(state, lastIndex, stateBytes))
}

/** Small entries take several times their size in memory. */
const maxWindowEntries = 10_000

/** A smaller window would cover only a moment of a busy leader's writes. */
const leastWindowBytes = 512 * 1024

/** For a small state, the window is at most a quarter of the log bytes that the snapshot covers. */
const coveredToWindow = 4

/**
 * The last index before the window. The larger the state, the more a snapshot costs, and the larger the
 * window.
 */
const lastBeforeWindow = (
  { config, log }: NodeState,
  lastIndex: LogIndex.LogIndex,
  stateBytes: number
): LogIndex.LogIndex => {
  const coveredBytes = RaftLog.bytesBetween(log, LogIndex.plus(log.base.index, 1), lastIndex)
  const proportionBytes = Math.max(leastWindowBytes, coveredBytes / coveredToWindow, stateBytes)
  return lastBefore(log, lastIndex, {
    entries: Math.min(config.snapshotTrailingEntries, maxWindowEntries),
    bytes: Math.min(config.snapshotTrailingBytes, proportionBytes)
  })
}

/** The smallest index such that the entries after it, up to `lastIndex`, fit in `window`. */
const lastBefore = (
  log: RaftLog.RaftLog,
  lastIndex: LogIndex.LogIndex,
  window: { readonly entries: number; readonly bytes: number }
): LogIndex.LogIndex => {
  let low = LogIndex.max(log.base.index, LogIndex.plus(lastIndex, -window.entries))
  let high = lastIndex
  while (low < high) {
    const middle = LogIndex.plus(low, Math.floor((high - low) / 2))
    if (RaftLog.bytesBetween(log, LogIndex.plus(middle, 1), lastIndex) <= window.bytes) high = middle
    else low = LogIndex.plus(middle, 1)
  }
  return low
}
