/**
 * How much of the log is removed after a new snapshot (paper, section 7).
 *
 * A window of entries before the snapshot's end is kept for followers that are a little behind. Its size is
 * proportional to what the snapshot covers: a small state has frequent snapshots that are quick to send. A
 * leader keeps at least the entries that a responding follower still needs, up to the configured maximum
 * window size. When there are no new writes, the log is emptied: all followers have caught up, and an empty
 * log makes a restart fast.
 *
 * A large state is expensive to send: an on-disk state may take minutes. So its window is as large as the
 * state, within the configured bounds, and is never emptied.
 *
 * While a leader is sending a snapshot, it also keeps the entries after it. Otherwise, under heavy write
 * load, the follower would install one snapshot after another without ever catching up. These entries are
 * kept back to the previous snapshot, or up to the maximum window size if snapshots are more frequent. So the
 * log stays bounded, and a follower that does not respond holds nothing back.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import type { NodeState, Readings } from "./NodeState.ts"
import { isResponding, type Progress } from "./Progress.ts"
import * as RaftLog from "./RaftLog.ts"

/** The newest snapshot, and the one before it. */
export interface Snapshots {
  readonly previous: SnapshotMeta | undefined
  readonly snapshot: SnapshotMeta
  /** The size of the newest snapshot. Default: 0. */
  readonly sizeBytes?: number | undefined
}

/** The last index that can be removed from the log. */
export const lastToDrop = (state: NodeState, snapshots: Snapshots, context: Readings): LogIndex.LogIndex =>
  LogIndex.max(
    LogIndex.max(state.log.base.index, snapshots.snapshot.obsoleteIndex ?? LogIndex.zero),
    LogIndex.min(lastToCover(state, snapshots, context), lastHeldByPeers(state, snapshots, context))
  )

/** The last index that can be removed, considering only the snapshot. */
const lastToCover = (
  state: NodeState,
  { sizeBytes = 0, snapshot: { lastIndex, onDiskBytes } }: Snapshots,
  context: Readings
): LogIndex.LogIndex => {
  const isSmall = onDiskBytes === undefined && sizeBytes <= leastWindowBytes
  return isSmall && lastIndex === state.log.lastIndex && !hasUnresponsivePeer(state, context)
    ? lastIndex
    : lastBeforeWindow(state, lastIndex, sizeBytes + (onDiskBytes ?? 0))
}

/**
 * While a copy of an on-disk state is being sent, the log may grow to this multiple of
 * `snapshotTrailingBytes`. The limit exists because the log is held in memory.
 */
const heldLogFactor = 4

/**
 * Whether compaction may be postponed for a peer that is receiving a copy of an on-disk state, and would
 * otherwise need another copy right afterwards.
 */
export const mayHoldLog = ({ config, log }: NodeState): boolean =>
  RaftLog.bytesBetween(log, LogIndex.plus(log.base.index, 1), log.lastIndex) <
  heldLogFactor * config.snapshotTrailingBytes

/**
 * Whether any peer is unresponsive. Such a peer may just be restarting, and missing only a few entries. Only
 * a leader can tell.
 */
const hasUnresponsivePeer = ({ config, role }: NodeState, context: Readings): boolean =>
  role._tag === "Leader" &&
  role.progress.values().some((peer) => !isResponding(peer, config, context.nowMillis))

/** Whether this node is the leader, and `peer` has answered it within the last election timeout. */
export const isPeerResponding = ({ config, role }: NodeState, peer: NodeId, nowMillis: number): boolean => {
  const progress = role._tag === "Leader" ? role.progress.get(peer) : undefined
  return progress !== undefined && isResponding(progress, config, nowMillis)
}

/** A smaller window would cover only a moment of a busy leader's writes. */
const leastWindowBytes = 512 * 1024

/** For a small state, the window is at most a quarter of the log bytes that the snapshot covers. */
const coveredToWindow = 4

/** The last index before the window, without regard to any peer's progress. */
const lastBeforeWindow = (
  { config, log }: NodeState,
  lastIndex: LogIndex.LogIndex,
  stateBytes: number
): LogIndex.LogIndex => {
  const coveredBytes = RaftLog.bytesBetween(log, LogIndex.plus(log.base.index, 1), lastIndex)
  const proportionBytes = Math.max(leastWindowBytes, coveredBytes / coveredToWindow, stateBytes)
  return lastBefore(log, lastIndex, {
    entries: config.snapshotTrailingEntries,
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

/**
 * How far back a leader keeps its log for responsive peers. It may always remove the entries up to these
 * indexes.
 */
interface Reach {
  /** For a peer that is receiving entries. */
  readonly behind: LogIndex.LogIndex
  /** For a peer that is receiving a snapshot. */
  readonly installing: LogIndex.LogIndex
}

/**
 * The last index that no responsive peer needs, either now or after installing the snapshot that it is
 * receiving.
 */
const lastHeldByPeers = (state: NodeState, snapshots: Snapshots, context: Readings): LogIndex.LogIndex => {
  const { config, log, role } = state
  if (role._tag !== "Leader") return log.lastIndex
  const reach = reachOf(state, snapshots)
  return role.progress
    .values()
    .filter((peer) => isResponding(peer, config, context.nowMillis))
    .map((peer) => lastHeldBy(peer, reach, log) ?? log.lastIndex)
    .reduce(LogIndex.min, log.lastIndex)
}

const reachOf = ({ config, log }: NodeState, { previous, snapshot: { lastIndex } }: Snapshots): Reach => {
  const bytes = config.snapshotTrailingBytes
  const byBytes = lastBefore(log, lastIndex, { entries: lastIndex, bytes })
  return {
    behind: lastBefore(log, lastIndex, { entries: config.snapshotTrailingEntries, bytes }),
    installing: previous === undefined ? byBytes : LogIndex.min(previous.lastIndex, byBytes)
  }
}

/**
 * The last index that the peer has, or will have once it has installed the snapshot that it is receiving.
 * `undefined` if the peer is so far behind that the log is not kept for it.
 */
const lastHeldBy = (
  { matchIndex, nextIndex, snapshotTransfer }: Progress,
  reach: Reach,
  { base }: RaftLog.RaftLog
): LogIndex.LogIndex | undefined => {
  if (matchIndex >= reach.behind) return matchIndex
  // The peer has not reported any progress, but needs removed entries, so the leader is sending it a
  // snapshot.
  if (snapshotTransfer === undefined) return nextIndex <= base.index ? reach.installing : undefined
  return LogIndex.max(matchIndex, reach.installing)
}
