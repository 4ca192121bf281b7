/**
 * Bounds the entries that a follower holds but has not applied. Only applied entries can be compacted, so
 * without a bound a follower whose state machine is slower than the leader's would run out of memory.
 *
 * A follower is _full_ while its committed, unapplied entries take up `maxUncommittedBytes`, the option that
 * also limits a leader's uncommitted entries. It says so in each acknowledgement, and the leader then sends
 * it no entries (see `Replication`). It still gets heartbeats, commit notices and snapshots, and it still
 * votes. The reply to every heartbeat repeats whether it is full, so a lost or delayed reply does no lasting
 * harm.
 *
 * - Only committed entries count. Applying them needs nothing from the leader, so a full follower always
 *   frees up capacity eventually, even if it is needed for every commit, including a new leader's first
 *   entry.
 * - The follower does the measuring, because the leader may have compacted the entries in question.
 * - The follower still appends whatever arrives, so it can exceed the limit by the entries that were in
 *   flight or not committed.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

/**
 * The size of the committed entries after `appliedIndex`. Entries that the newest snapshot covers don't
 * count, even if the state machine has not been restored from that snapshot yet.
 */
export const bytes = ({ commitIndex, log, snapshot }: NodeState, appliedIndex: LogIndex.LogIndex): number => {
  const coveredIndex = LogIndex.max(appliedIndex, snapshot?.lastIndex ?? LogIndex.zero)
  return RaftLog.bytesBetween(log, LogIndex.plus(coveredIndex, 1), commitIndex)
}

export const isFull = (state: NodeState, appliedIndex: LogIndex.LogIndex): boolean =>
  appliedIndex < state.commitIndex && bytes(state, appliedIndex) >= state.config.maxUncommittedBytes

/**
 * Whether a follower that has just restarted should take no more entries until it has written a snapshot.
 * `snapshotBytes` is the size of its snapshot.
 *
 * Such a node receives entries as fast as its link allows, so all that it has missed could arrive, and fill
 * its memory, while it writes a single snapshot. So until its state has passed the start check
 * (docs/decisions/start-check.md), it also reports that it is full while it is busy and this function returns
 * true (see `awaitsCompaction` in `node/Snapshots`).
 */
export const isLogTooLong = (state: NodeState, snapshotBytes: number): boolean => {
  const { maxUncommittedBytes, snapshotEveryBytes } = state.config
  const bytesSinceSnapshot = bytes(state, LogIndex.zero)
  // A snapshot is due at `snapshotEveryBytes`, and the log may exceed that by a margin. The margin grows with
  // a large snapshot. Otherwise a node with a large state would need as many snapshots to catch up as one
  // with a small state, although each takes much longer.
  const marginBytes = Math.max(maxUncommittedBytes / 4, snapshotBytes / 8)
  return bytesSinceSnapshot >= snapshotEveryBytes + marginBytes
}
