/**
 * The rules for a peer that needs entries that are no longer in the leader's memory.
 *
 * The paper sends such a peer a snapshot (section 7). But the peer then needs all that was written during the
 * transfer, and if that is compacted too, it never catches up. So every node _retains_ compacted entries on
 * its disk, as PostgreSQL does for its standbys. A fiber of the leader reads them one _page_ at a time (see
 * `snapshots/CatchUpFibers`), and Replication sends a page like any other part of the log.
 *
 * Whatever a leader's disk has is part of its log: a leader never truncates, and its vote became durable
 * after its last truncation.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { PageRead } from "./Event.ts"
import { isLeader, type NodeState } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"
import * as RaftLog from "./RaftLog.ts"

/** `undefined` unless this node leads and replicates to `peer`. */
export const progressOf = ({ role }: NodeState, peer: NodeId): Progress | undefined =>
  role._tag === "Leader" ? role.progress.get(peer) : undefined

/** Whether a peer may be unable to apply the entry at `index`, so that it must get a snapshot instead. */
export const isObsolete = ({ snapshot }: NodeState, index: number): boolean =>
  index <= (snapshot?.obsoleteIndex ?? 0)

/** The peer's page, if the next append can continue from it. */
export const pageOf = (state: NodeState, { nextIndex, page }: Progress): RaftLog.RaftLog | undefined =>
  page !== undefined &&
  nextIndex > page.base.index &&
  nextIndex <= page.lastIndex + 1 &&
  !isObsolete(state, nextIndex)
    ? page
    : undefined

/** Whether the peer's next entry is neither in the log nor in its page. */
export const needsPageOrSnapshot = (state: NodeState, peer: NodeId): boolean => {
  const progress = progressOf(state, peer)
  if (progress === undefined || progress.nextIndex > state.log.base.index) return false
  return progress.nextIndex > (pageOf(state, progress)?.lastIndex ?? 0)
}

/** A page from an earlier term is ignored: it may end with entries that were truncated since. */
export const onPageRead = (state: NodeState, { page, peer, term }: PageRead): NodeState => {
  const known = progressOf(state, peer)
  if (!isLeader(state) || known === undefined || term !== state.currentTerm) return state
  return { ...state, role: { ...state.role, progress: state.role.progress.with(peer, { ...known, page }) } }
}

const unacknowledged = ({ compactedInflights, matchIndex }: Progress) =>
  compactedInflights.filter(({ lastIndex }) => lastIndex > matchIndex)

/**
 * The bytes in flight that can't be measured in the log. Without them, compaction would defeat flow control.
 */
export const compactedInflightBytes = (progress: Progress): number =>
  unacknowledged(progress).reduce((sum, { bytes }) => sum + bytes, 0)

/** Records the size of the entries of `log` from `from` to `to`, as far as they are in flight. */
export const withInflight = (
  progress: Progress,
  log: RaftLog.RaftLog,
  from: LogIndex.LogIndex,
  to: LogIndex.LogIndex
): Progress => {
  const lastIndex = LogIndex.min(to, LogIndex.plus(progress.nextIndex, -1))
  const bytes = progress.mode === "Probe" ? 0 : RaftLog.bytesBetween(log, from, lastIndex)
  return bytes === 0
    ? progress
    : { ...progress, compactedInflights: [...unacknowledged(progress), { lastIndex, bytes }] }
}

/** The entries up to `index` are about to leave the log, although some may be in flight. */
export const beforeCompaction = (state: NodeState, index: LogIndex.LogIndex): NodeState => {
  if (!isLeader(state)) return state
  const progress = state.role.progress.map((peer) =>
    withInflight(peer, state.log, LogIndex.plus(peer.matchIndex, 1), index)
  )
  return { ...state, role: { ...state.role, progress } }
}

/** After this many election timeouts without an answer, a leader keeps nothing for a peer. */
const goneAfterElectionTimeouts = 60

export const isGone = ({ config }: NodeState, { contactMillis }: Progress, nowMillis: number): boolean =>
  nowMillis - contactMillis > goneAfterElectionTimeouts * config.electionTimeoutMillis

/** A peer that lacks the entry at this index is further behind than `snapshotTrailingEntries` allows. */
export const lastBeforeTrailing = ({ config, snapshot }: NodeState): LogIndex.LogIndex =>
  LogIndex.LogIndex.make(Math.max(0, (snapshot?.lastIndex ?? 0) - config.snapshotTrailingEntries))

/** A snapshot has fixed costs, and interrupts the peer's reads. So this much is replayed for any state. */
const alwaysReplayedBytes = 16 * 1024 * 1024

/** Whether a snapshot is cheaper than the missing entries. It never is if the state's size is unknown. */
export const isSnapshotCheaper = (missingBytes: number, stateBytes: number | undefined): boolean =>
  stateBytes !== undefined && missingBytes > Math.max(stateBytes, alwaysReplayedBytes)

/**
 * A peer that has missed more than the state's size gets a snapshot. Twice as much allows for a size that is
 * only an estimate.
 */
const retainedToState = 2

const leastRetainedBytes = 1024 * 1024

/**
 * How many bytes of compacted entries to retain, before the cap. The amount for peers that may return does
 * not depend on who leads, so it survives elections and restarts. `trailingBytes` is the size of the entries
 * from {@link lastBeforeTrailing} on.
 */
export const bytesToRetain = (
  state: NodeState,
  {
    nowMillis,
    stateBytes,
    trailingBytes
  }: Readonly<Record<"nowMillis" | "stateBytes" | "trailingBytes", number>>
): number => {
  const { index } = state.log.base
  const isCatchingUp = (peer: Progress) => peer.matchIndex < index && !isGone(state, peer, nowMillis)
  if (isLeader(state) && state.role.progress.values().some(isCatchingUp)) return Infinity
  if (lastBeforeTrailing(state) >= index) return 0
  return Math.min(trailingBytes, Math.max(leastRetainedBytes, retainedToState * stateBytes))
}
