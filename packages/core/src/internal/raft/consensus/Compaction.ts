/**
 * How much of the log is removed from memory after a new snapshot (paper, section 7). `Snapshotting` does the
 * removal.
 *
 * The last entries that the snapshot covers, the _window_, stay in memory, so that the leader can serve a
 * follower that is a little behind without reading from its disk. The window does not depend on any peer's
 * progress: a peer that is further behind is served from the disk (see `CatchUp`).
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
  // If the state is small and the writes have stopped, the whole log is dropped, which makes a restart fast.
  const isStateSmall = stateBytes <= minWindowBytes
  const haveWritesStopped = lastIndex === state.log.lastIndex
  if (isStateSmall && haveWritesStopped) return lastIndex
  // Obsolete entries never stay, because a peer may be unable to apply them, and must get the snapshot
  // instead.
  return LogIndex.max(obsoleteIndex, lastBeforeWindow(state, lastIndex, stateBytes))
}

/**
 * The window is limited in entries as well as in bytes, because small entries take several times their size
 * in memory.
 */
const maxWindowEntries = 10_000

/** A smaller window would cover only a moment of a busy leader's writes. */
const minWindowBytes = 512 * 1024

/**
 * Within the configured limits, the window is this share of the log bytes that the snapshot covers, unless
 * the state or `minWindowBytes` is larger.
 */
const windowShareOfCovered = 1 / 4

/**
 * The last index before the window that ends at `lastIndex`. The larger the state, the more it costs to send
 * a snapshot, so the window grows with the state, up to the configured limits.
 */
const lastBeforeWindow = (
  { config, log }: NodeState,
  lastIndex: LogIndex.LogIndex,
  stateBytes: number
): LogIndex.LogIndex => {
  const coveredBytes = RaftLog.bytesBetween(log, LogIndex.plus(log.base.index, 1), lastIndex)
  const wantedBytes = Math.max(minWindowBytes, coveredBytes * windowShareOfCovered, stateBytes)
  return findLastOutside(log, lastIndex, {
    entries: Math.min(config.snapshotTrailingEntries, maxWindowEntries),
    bytes: Math.min(config.snapshotTrailingBytes, wantedBytes)
  })
}

/**
 * Finds, by binary search, the smallest index such that the entries after it, up to `lastIndex`, fit in
 * `window`.
 */
const findLastOutside = (
  log: RaftLog.RaftLog,
  lastIndex: LogIndex.LogIndex,
  window: { readonly entries: number; readonly bytes: number }
): LogIndex.LogIndex => {
  // The result is between `low` and `high`, inclusive. Starting at this `low` enforces the limit on entries.
  let low = LogIndex.max(log.base.index, LogIndex.plus(lastIndex, -window.entries))
  let high = lastIndex
  while (low < high) {
    const middle = LogIndex.plus(low, Math.floor((high - low) / 2))
    const keptBytes = RaftLog.bytesBetween(log, LogIndex.plus(middle, 1), lastIndex)
    if (keptBytes <= window.bytes) high = middle
    else low = LogIndex.plus(middle, 1)
  }
  return low
}
