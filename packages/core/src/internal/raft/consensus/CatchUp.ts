/**
 * The rules for a peer that needs entries that are no longer in the leader's memory.
 *
 * The paper sends such a peer a snapshot (section 7). But the peer then needs all entries that were written
 * during the transfer, and if those are compacted too, it never catches up. So every node _retains_ compacted
 * entries on its disk, as PostgreSQL does for its standbys. A fiber of the leader reads them one _page_, a
 * range of consecutive entries, at a time (see `snapshots/CatchUpFibers`). The page is kept in the peer's
 * `Progress`, and `Replication` sends it like any other part of the log. If the entries can't be read, or a
 * snapshot is cheaper, the peer gets a snapshot after all.
 *
 * A leader can trust that every entry on its disk is part of its log. It never truncates while it leads, and
 * its earlier truncations are on the disk, because they were written before the vote with which it was
 * elected.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { PageRead } from "./Event.ts"
import { isLeader, type NodeState } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"
import * as RaftLog from "./RaftLog.ts"

/**
 * What this leader knows about the peer's log; `undefined` unless this node leads and replicates to `peer`.
 */
export const progressOf = ({ role }: NodeState, peer: NodeId): Progress | undefined =>
  role._tag === "Leader" ? role.progress.get(peer) : undefined

/**
 * Whether a peer may be unable to apply the entry at `index`, so that it must get a snapshot instead. For
 * example, the entry may be for a state machine that has been removed since.
 */
export const isObsolete = ({ snapshot }: NodeState, index: number): boolean =>
  index <= (snapshot?.obsoleteIndex ?? 0)

/**
 * The peer's page, if the next append can continue from it. That is also the case if the whole page has been
 * sent, because a heartbeat needs only the term of the entry before `nextIndex`.
 */
export const pageOf = (state: NodeState, { nextIndex, page }: Progress): RaftLog.RaftLog | undefined => {
  if (page === undefined) return undefined
  const knowsPreviousTerm = nextIndex > page.base.index && nextIndex <= page.lastIndex + 1
  return knowsPreviousTerm && !isObsolete(state, nextIndex) ? page : undefined
}

/** Whether the peer's next entry is neither in the log nor in its page. */
export const needsPageOrSnapshot = (state: NodeState, peer: NodeId): boolean => {
  const progress = progressOf(state, peer)
  if (progress === undefined || progress.nextIndex > state.log.base.index) return false
  const pageLastIndex = pageOf(state, progress)?.lastIndex ?? 0
  return progress.nextIndex > pageLastIndex
}

/**
 * Stores a page in the peer's progress. A page that was read in an earlier term is ignored, because it may
 * end with entries that this node has truncated since.
 */
export const onPageRead = (state: NodeState, { page, peer, term }: PageRead): NodeState => {
  const progress = progressOf(state, peer)
  if (!isLeader(state) || progress === undefined || term !== state.currentTerm) return state
  return {
    ...state,
    role: { ...state.role, progress: state.role.progress.with(peer, { ...progress, page }) }
  }
}

/** The ranges that {@link withInflight} has recorded, except those that the peer has fully acknowledged. */
const unacknowledged = ({ compactedInflights, matchIndex }: Progress) =>
  compactedInflights.filter(({ lastIndex }) => lastIndex > matchIndex)

/**
 * The size of the compacted entries that are _in flight_ to a peer: sent, but not acknowledged. Flow control
 * measures the other entries in flight in the log. If it overlooked the compacted ones, the leader could
 * exceed `maxInflightBytes`.
 */
export const compactedInflightBytes = (progress: Progress): number =>
  unacknowledged(progress).reduce((sum, { bytes }) => sum + bytes, 0)

/**
 * Records the size of those entries from `from` to `to` that have been sent to the peer, for
 * {@link compactedInflightBytes}. `log` is the peer's page, or the leader's log just before a compaction.
 */
export const withInflight = (
  progress: Progress,
  log: RaftLog.RaftLog,
  from: LogIndex.LogIndex,
  to: LogIndex.LogIndex
): Progress => {
  // In Probe mode, `nextIndex` is only a guess, and does not tell which entries were sent.
  if (progress.mode === "Probe") return progress
  const lastIndex = LogIndex.min(to, LogIndex.plus(progress.nextIndex, -1))
  const bytes = RaftLog.bytesBetween(log, from, lastIndex)
  if (bytes === 0) return progress
  return { ...progress, compactedInflights: [...unacknowledged(progress), { lastIndex, bytes }] }
}

/**
 * Called before the entries up to `index` leave the log. Records the size of those that are in flight to each
 * peer, while the log can still measure them.
 */
export const beforeCompaction = (state: NodeState, index: LogIndex.LogIndex): NodeState => {
  if (!isLeader(state)) return state
  const progress = state.role.progress.map((peer) =>
    withInflight(peer, state.log, LogIndex.plus(peer.matchIndex, 1), index)
  )
  return { ...state, role: { ...state.role, progress } }
}

const goneAfterElectionTimeouts = 60

/**
 * Whether a peer has been silent for so long that the leader stops helping it to catch up, and retains no
 * extra entries for it.
 */
export const isGone = ({ config }: NodeState, { contactMillis }: Progress, nowMillis: number): boolean =>
  nowMillis - contactMillis > goneAfterElectionTimeouts * config.electionTimeoutMillis

/**
 * The index that is `snapshotTrailingEntries` before the end of the newest snapshot. A peer that lacks the
 * entry at this index is further behind than that option allows, and gets a snapshot. By default the option
 * sets no limit, and the index is 0.
 */
export const lastBeforeTrailing = ({ config, snapshot }: NodeState): LogIndex.LogIndex =>
  LogIndex.LogIndex.make(Math.max(0, (snapshot?.lastIndex ?? 0) - config.snapshotTrailingEntries))

/**
 * Up to this many missing bytes, sending the entries counts as cheaper than a snapshot, however small the
 * state is. A snapshot has fixed costs, and interrupts the peer's reads.
 */
const alwaysReplayedBytes = 16 * 1024 * 1024

/** Whether a snapshot is cheaper than the missing entries. It never is if the state's size is unknown. */
export const isSnapshotCheaper = (missingBytes: number, stateBytes: number | undefined): boolean =>
  stateBytes !== undefined && missingBytes > Math.max(stateBytes, alwaysReplayedBytes)

/**
 * A peer that has missed more than the state's size gets a snapshot, so there is little use in retaining
 * more. A node retains twice as much, because the state's size is only an estimate.
 */
const retainedBytesPerStateByte = 2

/** The amount to retain for a state that is very small. */
const minRetainedBytes = 1024 * 1024

/**
 * How many bytes of compacted entries this node wants to keep on its disk. The storage caps the amount at
 * `maxRetainedBytes`.
 *
 * A leader retains everything while a peer is catching up. Otherwise a node retains a fixed amount for peers
 * that may return. That amount does not depend on who leads or on what is known about the peers, so it
 * survives elections and restarts.
 *
 * `trailingBytes` is the size of the stored entries from {@link lastBeforeTrailing} on. Earlier entries aren't
 * worth keeping, because a peer that lacks them gets a snapshot.
 */
export const bytesToRetain = (
  state: NodeState,
  {
    nowMillis,
    stateBytes,
    trailingBytes
  }: Readonly<Record<"nowMillis" | "stateBytes" | "trailingBytes", number>>
): number => {
  const lastCompactedIndex = state.log.base.index
  const isCatchingUp = (peer: Progress) =>
    peer.matchIndex < lastCompactedIndex && !isGone(state, peer, nowMillis)
  if (isLeader(state) && state.role.progress.values().some(isCatchingUp)) return Infinity
  if (lastBeforeTrailing(state) >= lastCompactedIndex) return 0
  const wantedBytes = Math.max(minRetainedBytes, retainedBytesPerStateByte * stateBytes)
  return Math.min(trailingBytes, wantedBytes)
}
