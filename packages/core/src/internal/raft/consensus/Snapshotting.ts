/**
 * Snapshots and log compaction (paper, section 7).
 *
 * After a node has made a snapshot durable, it removes most of the log that the snapshot covers. A leader
 * that no longer has the entries that a peer needs sends its snapshot instead (see CatchUp). A follower
 * replaces its log with the snapshot, but never replaces committed entries.
 *
 * The rules do not send the chunks of a snapshot. One fiber per peer reads and sends them (see
 * `SnapshotSender`), and uses {@link transferProgressOf} to follow the peer's progress.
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
 * compacting the log, the log may end before the snapshot, may contain an entry that conflicts with it, or
 * may still have entries that the snapshot marks as obsolete.
 */
export const reconcile = (recovered: NodeState, emit: Emit): NodeState => {
  const state = emptyIfReplaced(recovered, emit)
  const index = state.snapshot?.obsoleteIndex ?? LogIndex.zero
  return index <= state.log.base.index ? state : compact(state, index, emit)
}

const emptyIfReplaced = (state: NodeState, emit: Emit): NodeState => {
  const { log, snapshot } = state
  if (snapshot === undefined || snapshot.lastIndex < log.base.index) return state
  const base: EntryId = { index: snapshot.lastIndex, term: snapshot.lastTerm }
  if (RaftLog.termAt(log, base.index) === base.term) return state
  if (state.commitIndex > base.index) {
    throw new Error(`The snapshot would replace the committed entry at ${base.index} (State Machine Safety)`)
  }
  const emptied = StableStorage.setLogBase(state, RaftLog.empty(base), LogIndex.plus(log.base.index, 1), emit)
  return StableStorage.withConfigurations(emptied, Configurations.beginning(state.configurations.first))
}

/** A snapshot taken by this node is durable, so the log can be compacted (see Compaction). */
export const onSnapshotTaken = (state: NodeState, taken: SnapshotTaken, context: StepContext): NodeState => {
  const { snapshot } = taken
  if (snapshot.lastIndex <= (state.snapshot?.lastIndex ?? LogIndex.zero)) return state
  if (snapshot.lastIndex > state.commitIndex) {
    throw new Error(
      `A snapshot covers index ${snapshot.lastIndex}, which is not committed (State Machine Safety)`
    )
  }
  const known: NodeState = { ...state, snapshot }
  const index = Compaction.lastToDrop(known, taken)
  return index <= known.log.base.index ? known : compact(known, index, context.emit)
}

const compact = (state: NodeState, index: LogIndex.LogIndex, emit: Emit): NodeState => {
  const log = RaftLog.compactTo(state.log, index)
  const based = StableStorage.setLogBase(CatchUp.beforeCompaction(state, index), log, undefined, emit)
  return { ...based, configurations: Configurations.compactTo(based.configurations, index) }
}

/** Whether a correct leader could have sent this chunk. */
export const isPossible = ({ data, offset, sizeBytes, snapshot, term }: InstallSnapshot): boolean =>
  offset + data.byteLength <= sizeBytes &&
  (snapshot.obsoleteIndex ?? 0) <= snapshot.lastIndex &&
  snapshot.lastTerm <= term &&
  snapshot.membership.voters.length > 0

/** A chunk of the leader's snapshot (figure 13). Like a heartbeat, it postpones elections. */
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
  // This node already has these entries. It acknowledges only what is durable.
  const matchIndex = LogIndex.min(lastIndex, following.durability.durableIndex)
  if (matchIndex === lastIndex) {
    const reply = toReply(following, id, message.sizeBytes, matchIndex)
    StableStorage.sendWhenTermAndVoteAreDurable(following, from, reply, context.emit)
  }
  return following
}

/**
 * The reply to a leader that is sending a snapshot: the next byte that this follower needs. `undefined` if
 * the term is not durable or the leader has changed, in which case the leader resends the chunk.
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

const toReply = (
  { currentTerm: term }: NodeState,
  snapshotId: string,
  offset: number,
  matchIndex: LogIndex.LogIndex
): InstallSnapshotReply => ({ _tag: "InstallSnapshotReply", term, snapshotId, offset, matchIndex })

/**
 * A received snapshot is complete and durable. It replaces the log, except for the entries after an entry
 * with the same index and term (figure 13, step 6). It never replaces committed entries.
 */
export const onSnapshotReceived = (
  state: NodeState,
  from: NodeId,
  snapshot: SnapshotMeta,
  context: StepContext
): NodeState => {
  const { emit } = context
  const { lastIndex, lastTerm, membership } = snapshot
  if (lastIndex <= (state.snapshot?.lastIndex ?? LogIndex.zero)) return state
  if (lastIndex <= state.commitIndex) return { ...state, snapshot }
  const isInLog = RaftLog.termAt(state.log, lastIndex) === lastTerm
  // A leader has all committed entries (Leader Completeness), so only a faulty peer could have sent it such a
  // snapshot.
  const mustStepDown = !isInLog && state.role._tag === "Leader"
  const current = mustStepDown ? Election.stepDown(state, { _tag: "SnapshotConflict" }, context) : state
  const log = isInLog
    ? RaftLog.compactTo(state.log, lastIndex)
    : RaftLog.empty({ index: lastIndex, term: lastTerm })
  const cutFrom = isInLog ? undefined : LogIndex.plus(state.log.base.index, 1)
  const based = StableStorage.setLogBase(current, log, cutFrom, emit)
  // The snapshot that a cluster was restored from predates the cluster's stores, so the store ids come from
  // the membership it was created with.
  const first = Configurations.beginWith(
    Configurations.beginning({ index: lastIndex, membership }),
    state.configurations.first.membership
  ).first
  const kept = RaftLog.blocksBetween(log, LogIndex.plus(lastIndex, 1), log.lastIndex)
  const installed = StableStorage.withConfigurations(
    { ...based, snapshot, commitIndex: lastIndex },
    Configurations.fromBlocks(first, kept)
  )
  emit({ _tag: "RestoreMachine", snapshot })
  const reply = toReply(installed, snapshot.id, 0, lastIndex)
  StableStorage.sendAfter(installed, based.durability.lastSeq, from, reply, emit)
  return installed
}

/** A peer reports its progress with a snapshot. */
export const onInstallReply = (
  state: NodeState,
  from: NodeId,
  message: InstallSnapshotReply,
  context: Readings
): NodeState => {
  const { role } = state
  const known = role._tag === "Leader" ? role.progress.get(from) : undefined
  if (role._tag !== "Leader" || known === undefined) return state
  const contacted = Progress.contacted(known, context.nowMillis, known.confirmedRound)
  const { matchIndex, offset, snapshotId } = message
  const progress =
    matchIndex > 0
      ? {
          ...Progress.installed(contacted, LogIndex.min(matchIndex, state.log.lastIndex)),
          // If the peer needs the same snapshot again, it has lost it and starts from the beginning.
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
  /** The highest round that the peer has answered. */
  readonly confirmedRound: number
  /** The connection broke, and the peer has not replied since. */
  readonly isLost: boolean
}
