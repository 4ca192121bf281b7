/**
 * Bounds the entries that a follower holds but has not applied. Only applied entries can be compacted, so
 * without a bound a follower whose state machine is slower than the leader's would run out of memory.
 *
 * A follower is _full_ while its committed, unapplied entries take up `maxUncommittedBytes`. It says so in
 * each acknowledgement, and the leader then sends it no entries (see Replication). It still gets heartbeats,
 * commit notices and snapshots, and it still votes. The reply to every heartbeat repeats whether it is full,
 * so a lost or delayed reply does no lasting harm.
 *
 * - Only committed entries count. Applying them needs nothing from the leader, so a full follower always frees
 *   up capacity eventually, even if it is needed for every commit, including a new leader's first entry.
 * - The follower does the measuring, because the leader may have compacted the entries in question.
 * - The follower still appends whatever arrives, so it can exceed the limit by the entries that were in flight
 *   or not committed.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

/**
 * The size of the committed entries after `appliedIndex`, excluding those that a snapshot is about to
 * replace.
 */
export const bytes = ({ commitIndex, log, snapshot }: NodeState, appliedIndex: LogIndex.LogIndex): number => {
  const doneIndex = LogIndex.max(appliedIndex, snapshot?.lastIndex ?? LogIndex.zero)
  return RaftLog.bytesBetween(log, LogIndex.plus(doneIndex, 1), commitIndex)
}

export const isFull = (state: NodeState, appliedIndex: LogIndex.LogIndex): boolean =>
  appliedIndex < state.commitIndex && bytes(state, appliedIndex) >= state.config.maxUncommittedBytes

/**
 * Whether a returning node should take no more entries until it has written a snapshot. It receives them as
 * fast as its link allows, so all that it has missed could arrive during one snapshot. The limit grows with a
 * large snapshot, or the number of snapshots would grow along with the time that each takes.
 */
export const isLogTooLong = (state: NodeState, snapshotBytes: number): boolean => {
  const { maxUncommittedBytes, snapshotEveryBytes } = state.config
  return (
    bytes(state, LogIndex.zero) >= snapshotEveryBytes + Math.max(maxUncommittedBytes / 4, snapshotBytes / 8)
  )
}
