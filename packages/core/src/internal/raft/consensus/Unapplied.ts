/**
 * Bounds the entries that a follower keeps in memory. Only applied entries can be compacted, so without a
 * bound a follower whose state machine is slower than the leader's would run out of memory.
 *
 * A follower says in each acknowledgement whether it is _full_ (see `acknowledge` in `LogMatching`). While it
 * is, the leader sends it no entries (see `Replication`). It still gets heartbeats, commit notices and
 * snapshots, and it still votes. The reply to every heartbeat repeats whether it is full, so a lost or
 * delayed reply does no lasting harm.
 *
 * This file keeps no state. It has the two measurements that can make a follower full:
 *
 * 1. {@link isFull}: too many entries are waiting to be applied.
 * 2. {@link isLogTooLong}: too many entries are waiting for a snapshot. This counts only just after a
 *    restart.
 *
 * The follower does the measuring, because the leader may have compacted the entries in question. It still
 * appends whatever arrives, so it can exceed a limit by the entries that were in flight or not committed.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

/**
 * Whether the committed entries after `appliedIndex` have reached `maxUncommittedBytes`. Despite its name,
 * that option limits these entries too, and not only a leader's uncommitted ones.
 *
 * Only committed entries count, because applying them needs nothing from the leader. So a full follower
 * always frees up capacity eventually, even if it is needed for every commit, including a new leader's first
 * entry.
 */
export const isFull = (state: NodeState, appliedIndex: LogIndex.LogIndex): boolean => {
  const hasUnappliedEntries = appliedIndex < state.commitIndex
  return hasUnappliedEntries && bytes(state, appliedIndex) >= state.config.maxUncommittedBytes
}

/**
 * The size of the committed entries after `appliedIndex`. Entries that the newest snapshot covers don't
 * count, even if the state machine has not been restored from that snapshot yet.
 */
export const bytes = ({ commitIndex, log, snapshot }: NodeState, appliedIndex: LogIndex.LogIndex): number => {
  const coveredIndex = LogIndex.max(appliedIndex, snapshot?.lastIndex ?? LogIndex.zero)
  return RaftLog.bytesBetween(log, LogIndex.plus(coveredIndex, 1), commitIndex)
}

/** The least margin by which the log may outgrow `snapshotEveryBytes`, as a part of `maxUncommittedBytes`. */
const minMarginShare = 1 / 4

/**
 * The margin is at least this part of the snapshot's size too. With a fixed margin, a node with a large state
 * would need as many snapshots to catch up as one with a small state, although each takes much longer.
 */
const snapshotMarginShare = 1 / 8

/**
 * Whether the committed entries after the newest snapshot, applied or not, exceed the size at which the next
 * snapshot is due by a margin. `snapshotBytes` is the size of the newest snapshot.
 *
 * A follower that has just restarted receives entries as fast as its link allows. Even if it applies them
 * just as fast, all that it has missed could arrive, and fill its memory, while it writes a single snapshot.
 * So such a follower counts as full while this function returns true, and it is working towards a snapshot.
 * `awaitsCompaction` in `node/Snapshots` adds that second condition. The rule ends when the node has passed
 * the start check, which compares its state with its own records and its peers
 * (docs/decisions/start-check.md).
 */
export const isLogTooLong = (state: NodeState, snapshotBytes: number): boolean => {
  const { commitIndex, config, log, snapshot } = state
  const firstIndex = LogIndex.plus(snapshot?.lastIndex ?? LogIndex.zero, 1)
  const bytesSinceSnapshot = RaftLog.bytesBetween(log, firstIndex, commitIndex)
  const marginBytes = Math.max(
    minMarginShare * config.maxUncommittedBytes,
    snapshotMarginShare * snapshotBytes
  )
  return bytesSinceSnapshot >= config.snapshotEveryBytes + marginBytes
}
