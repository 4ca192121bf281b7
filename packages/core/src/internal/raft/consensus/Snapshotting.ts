/**
 * The rules for snapshots and log compaction (paper, section 7).
 *
 * After a node has made a snapshot durable, it removes most of the log that the snapshot covers. The log then
 * begins after its _base_, the last entry that was removed. A leader that no longer has the entries that a
 * peer needs sends its snapshot instead (see `CatchUp`). A follower replaces its log with that snapshot, but
 * never replaces committed entries.
 *
 * This module neither reads nor writes snapshots. On the leader, one fiber per peer sends the chunks (see
 * `SnapshotSender`), and follows the peer's progress with {@link transferProgressOf}. On the follower,
 * `SnapshotReceiver` stores them, and reports the complete snapshot to {@link onSnapshotReceived}.
 *
 * A function here throws if going on would break State Machine Safety, and the node then stops or does not
 * start.
 */
import type { EntryId } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { InstallSnapshot, InstallSnapshotReply } from "../model/RaftMessage.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import type { Emit } from "./Action.ts"
import * as CatchUp from "./CatchUp.ts"
import * as Compaction from "./Compaction.ts"
import * as Configurations from "./Configurations.ts"
import * as Election from "./Election.ts"
import type { SnapshotTaken } from "./Event.ts"
import { leaderOf, type NodeState, type Readings, type StepContext } from "./NodeState.ts"
import * as Progress from "./Progress.ts"
import * as RaftLog from "./RaftLog.ts"
import * as StableStorage from "./StableStorage.ts"

/**
 * Makes the log consistent with the snapshot when a node starts. After a crash between writing a snapshot and
 * compacting the log, the log may end before the snapshot, or contain an entry that conflicts with it. It may
 * also still have _obsolete_ entries: those up to the snapshot's `obsoleteIndex`, which a peer may be unable
 * to apply, and so must not be sent.
 */
export const reconcile = (recovered: NodeState, emit: Emit): NodeState => {
  const state = discardLogIfSuperseded(recovered, emit)
  const obsoleteIndex = state.snapshot?.obsoleteIndex ?? LogIndex.zero
  return obsoleteIndex <= state.log.base.index ? state : compact(state, obsoleteIndex, emit)
}

/** Discards the whole log if it ends before the snapshot's last entry, or has another term at that index. */
const discardLogIfSuperseded = (state: NodeState, emit: Emit): NodeState => {
  const { log, snapshot } = state
  if (snapshot === undefined || snapshot.lastIndex < log.base.index) return state
  const base: EntryId = { index: snapshot.lastIndex, term: snapshot.lastTerm }
  if (RaftLog.termAt(log, base.index) === base.term) return state
  if (state.commitIndex > base.index) {
    throw new Error(`The snapshot would replace the committed entry at ${base.index} (State Machine Safety)`)
  }
  const firstIndex = LogIndex.plus(log.base.index, 1)
  const emptied = StableStorage.setLogBase(state, RaftLog.empty(base), firstIndex, emit)
  return StableStorage.withConfigurations(emptied, Configurations.beginning(state.configurations.first))
}

/**
 * Records a durable snapshot that this node has taken, and compacts the log as far as `Compaction` allows.
 * The snapshot is ignored if the node already has one that is at least as new.
 */
export const onSnapshotTaken = (state: NodeState, taken: SnapshotTaken, context: StepContext): NodeState => {
  const { snapshot } = taken
  if (snapshot.lastIndex <= (state.snapshot?.lastIndex ?? LogIndex.zero)) return state
  if (snapshot.lastIndex > state.commitIndex) {
    throw new Error(
      `A snapshot covers index ${snapshot.lastIndex}, which is not committed (State Machine Safety)`
    )
  }
  const withSnapshot: NodeState = { ...state, snapshot }
  const index = Compaction.lastToDrop(withSnapshot, taken)
  return index <= withSnapshot.log.base.index ? withSnapshot : compact(withSnapshot, index, context.emit)
}

/** Removes the entries up to `index` from the log, and the configurations that are no longer needed. */
const compact = (state: NodeState, index: LogIndex.LogIndex, emit: Emit): NodeState => {
  const log = RaftLog.compactTo(state.log, index)
  // A leader must measure the entries that are in flight to its peers while they are still in its log.
  const measured = CatchUp.beforeCompaction(state, index)
  const compacted = StableStorage.setLogBase(measured, log, undefined, emit)
  return { ...compacted, configurations: Configurations.compactTo(compacted.configurations, index) }
}

/** Whether a correct leader could have sent this chunk. */
export const isPossible = ({ data, offset, sizeBytes, snapshot, term }: InstallSnapshot): boolean =>
  offset + data.byteLength <= sizeBytes &&
  (snapshot.obsoleteIndex ?? 0) <= snapshot.lastIndex &&
  snapshot.lastTerm <= term &&
  snapshot.membership.voters.length > 0

/**
 * Handles a chunk of the leader's snapshot (figure 13). Like a heartbeat, it postpones elections. The chunk
 * is kept only if the snapshot ends after this node's commit index.
 */
export const onInstallSnapshot = (
  state: NodeState,
  from: NodeId,
  message: InstallSnapshot,
  context: StepContext
): NodeState => {
  const following = Election.onLeaderContact(state, from, context)
  const { lastIndex, id } = message.snapshot
  if (lastIndex > following.commitIndex) {
    context.emit({ _tag: "KeepSnapshotChunk", from, chunk: message })
    return following
  }
  // This node already has all entries that the snapshot covers, so it reports the snapshot as installed. But
  // committed entries need not be durable on this node yet, and until they are, the chunk gets no reply.
  const isDurable = lastIndex <= following.durability.durableIndex
  if (isDurable) {
    const reply = toReply(following, id, message.sizeBytes, lastIndex)
    StableStorage.sendWhenTermAndVoteAreDurable(following, from, reply, context.emit)
  }
  return following
}

/**
 * The reply that tells a leader which byte of its snapshot this follower needs next. There is none if
 * `leader` is no longer this node's leader, or if the term is not durable yet. A leader that is still in
 * office then resends the chunk.
 */
export const progressReply = (
  state: NodeState,
  leader: NodeId,
  snapshotId: string,
  offset: number
): InstallSnapshotReply | undefined => {
  const { hardStateSeq, durableSeq } = state.durability
  if (leaderOf(state) !== leader || hardStateSeq > durableSeq) return undefined
  return toReply(state, snapshotId, offset, LogIndex.zero)
}

/** `matchIndex` is the snapshot's last index once it is installed, and 0 until then. */
const toReply = (
  { currentTerm: term }: NodeState,
  snapshotId: string,
  offset: number,
  matchIndex: LogIndex.LogIndex
): InstallSnapshotReply => ({ _tag: "InstallSnapshotReply", term, snapshotId, offset, matchIndex })

/**
 * Installs a leader's snapshot, which is now complete and durable on this node.
 *
 * If the log has the snapshot's last entry, with the same index and term, the entries after it stay.
 * Otherwise the whole log is discarded (figure 13, steps 6 and 7). The state machine is then restored from
 * the snapshot, and the leader gets its reply once the change to the log is durable.
 */
export const onSnapshotReceived = (
  state: NodeState,
  from: NodeId,
  snapshot: SnapshotMeta,
  context: StepContext
): NodeState => {
  const { emit } = context
  const { lastIndex, lastTerm } = snapshot
  if (lastIndex <= (state.snapshot?.lastIndex ?? LogIndex.zero)) return state
  // This node has committed all that the snapshot covers in the meantime, so its log and state machine stay.
  if (lastIndex <= state.commitIndex) return { ...state, snapshot }

  const isInLog = RaftLog.termAt(state.log, lastIndex) === lastTerm
  // This node may have become the leader since it received the chunks. A leader has all committed entries
  // (Leader Completeness), so only a faulty peer can have sent a snapshot that is not in its log. A leader
  // must never discard entries, so it steps down first.
  const mustStepDown = !isInLog && state.role._tag === "Leader"
  const current = mustStepDown ? Election.stepDown(state, { _tag: "SnapshotConflict" }, context) : state

  const log = isInLog
    ? RaftLog.compactTo(state.log, lastIndex)
    : RaftLog.empty({ index: lastIndex, term: lastTerm })
  const discardFrom = isInLog ? undefined : LogIndex.plus(state.log.base.index, 1)
  const withNewLog = StableStorage.setLogBase(current, log, discardFrom, emit)
  const installed = StableStorage.withConfigurations(
    { ...withNewLog, snapshot, commitIndex: lastIndex },
    configurationsAfterInstall(state, snapshot, log)
  )
  emit({ _tag: "RestoreMachine", snapshot })
  // The leader ignores the offset in a reply that has a match index.
  const reply = toReply(installed, snapshot.id, 0, lastIndex)
  StableStorage.sendAfter(installed, withNewLog.durability.lastSeq, from, reply, emit)
  return installed
}

/** The snapshot's configuration, followed by those in `log`, which begins right after the snapshot. */
const configurationsAfterInstall = (
  state: NodeState,
  { lastIndex, membership }: SnapshotMeta,
  log: RaftLog.RaftLog
): Configurations.Configurations => {
  const ofSnapshot = Configurations.beginning({ index: lastIndex, membership })
  // If the cluster was restored from this snapshot, the snapshot is older than the members' data directories,
  // and its voters have no store ids. `beginWith` then substitutes the membership with which the cluster was
  // created.
  const { first } = Configurations.beginWith(ofSnapshot, state.configurations.first.membership)
  const keptBlocks = RaftLog.blocksBetween(log, LogIndex.plus(lastIndex, 1), log.lastIndex)
  return Configurations.fromBlocks(first, keptBlocks)
}

/** Handles a peer's report of how much of a snapshot it has received, or that it has installed it. */
export const onInstallReply = (
  state: NodeState,
  from: NodeId,
  message: InstallSnapshotReply,
  context: Readings
): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const before = role.progress.get(from)
  if (before === undefined) return state
  // Unlike the reply to an append, this one echoes no round, so the confirmed round stays as it is.
  const contacted = Progress.contacted(before, context.nowMillis, before.confirmedRound)
  const { matchIndex, offset, snapshotId } = message
  const isInstalled = matchIndex > 0
  const progress = isInstalled
    ? {
        ...Progress.installed(contacted, LogIndex.min(matchIndex, state.log.lastIndex)),
        // If the peer ever needs the same snapshot again, it has lost it, and must start from the beginning.
        snapshotTransfer: { snapshotId, offset: 0 }
      }
    : { ...contacted, snapshotTransfer: { snapshotId, offset } }
  return { ...state, role: { ...role, progress: role.progress.with(from, progress) } }
}

/**
 * The peer's progress with `snapshot`, or `undefined` when it needs no more of it or this node is not the
 * leader.
 */
export const transferProgressOf = (
  state: NodeState,
  peer: NodeId,
  snapshot: SnapshotMeta
): TransferProgress | undefined => {
  const progress = CatchUp.progressOf(state, peer)
  if (progress === undefined || progress.nextIndex > snapshot.lastIndex) return undefined
  const { confirmedRound, isLost, snapshotTransfer } = progress
  const offset = snapshotTransfer?.snapshotId === snapshot.id ? snapshotTransfer.offset : 0
  return { offset, confirmedRound, isLost }
}

/** What a leader knows about a peer that is receiving a snapshot. */
export interface TransferProgress {
  /** The next byte that the peer needs. */
  readonly offset: number
  /** The highest round of heartbeats that the peer has answered (see `ReadIndex`). */
  readonly confirmedRound: number
  /** The connection broke, and the peer has not replied since. */
  readonly isLost: boolean
}
