/**
 * The invariants about what a node must never lose: committed entries (Permanence), and its term, vote and
 * commit index (Monotonicity).
 *
 * `Invariants` creates each of them once for a test cluster, and shows it every start, step and turn of every
 * node. A step handles one event, and a turn a batch of them. An invariant throws a `Violation` as soon as
 * its property does not hold.
 */
import { LogIndex, type NodeState, RaftLog } from "@effect-raft/core/unstable"
import type { NodeId, StoreId } from "@effect-raft/core/Identity"
import type { Term } from "@effect-raft/core/LogEntry"
import { type Invariant, Violation } from "./Invariant.ts"

interface CommittedEntry {
  readonly term: Term
  /** The term of the leader that committed the entry, which may be later than the entry's own. */
  readonly leaderTerm: Term
}

/**
 * Permanence: "Raft guarantees that committed entries are durable" (paper, section 5.3). A conflict deletes
 * entries, and a snapshot can replace a whole log, but no node may lose a committed entry unless a snapshot
 * covers it.
 *
 * There is one exception. A node may drop the entry while its term is earlier than that of the leader that
 * committed it. Such a node was not part of that leader's quorum, and may still follow an old leader whose
 * messages were delayed.
 */
export const permanence = (): Invariant => {
  const property = "Permanence"
  /** The entries that leaders have committed, by log index. */
  const committed: Array<CommittedEntry | undefined> = []
  /** The highest commit index that any leader has had. */
  let lastCommittedIndex = LogIndex.zero

  /** Records the entries that a leader has newly committed, as far as they are still in its log. */
  const recordCommitted = ({ commitIndex, currentTerm, log }: NodeState.NodeState) => {
    const firstIndex = LogIndex.plus(LogIndex.max(lastCommittedIndex, log.base.index), 1)
    for (let index = firstIndex; index <= commitIndex; index = LogIndex.plus(index, 1)) {
      committed[index] = { term: RaftLog.termAt(log, index)!, leaderTerm: currentTerm }
    }
    lastCommittedIndex = LogIndex.max(lastCommittedIndex, commitIndex)
  }

  /**
   * The index of the last entry up to `upTo` that a node in `currentTerm` must not drop. It skips the entries
   * that a leader of a later term has committed.
   */
  const lastPermanentIndex = (upTo: LogIndex.LogIndex, currentTerm: Term): LogIndex.LogIndex => {
    let index = upTo
    while ((committed[index]?.leaderTerm ?? 0) > currentTerm) index = LogIndex.plus(index, -1)
    return index
  }

  /**
   * The entries up to the log's base are covered by a snapshot, so they are committed (paper, section 7). A
   * node must know that even when it has just started.
   */
  const checkBaseIsCommitted = (nodeId: NodeId, { commitIndex, log }: NodeState.NodeState) => {
    if (commitIndex < log.base.index) {
      const detail = `its log starts after index ${log.base.index}, but its commit index is ${commitIndex}`
      throw new Violation(property, nodeId, detail)
    }
  }

  /**
   * Checks a change of the log. It looks at only one entry, the last that must stay. By the Log Matching
   * property, a log that still has that entry also has all earlier ones.
   */
  const checkNothingDropped = (nodeId: NodeId, before: NodeState.NodeState, after: NodeState.NodeState) => {
    const index = lastPermanentIndex(
      LogIndex.min(lastCommittedIndex, before.log.lastIndex),
      after.currentTerm
    )
    const term = committed[index]?.term
    const hadEntry = term !== undefined && RaftLog.termAt(before.log, index) === term
    const isCoveredBySnapshot = index <= after.log.base.index
    if (hadEntry && !isCoveredBySnapshot && RaftLog.termAt(after.log, index) !== term) {
      throw new Violation(
        property,
        nodeId,
        `it has dropped the entry of term ${term} at index ${index}, which is committed`
      )
    }
  }

  return {
    property,
    onStart: checkBaseIsCommitted,
    onStep: (nodeId, { after, before }) => {
      if (before.log !== after.log) {
        checkBaseIsCommitted(nodeId, after)
        checkNothingDropped(nodeId, before, after)
      }
      if (after.role._tag === "Leader" && after.commitIndex > lastCommittedIndex) recordCommitted(after)
    }
  }
}

/**
 * Monotonicity:
 *
 * - A node's term never decreases, even after a restart (paper, section 5.1: "current term numbers increase
 *   monotonically").
 * - A node votes at most once in a term (section 5.2).
 * - A node's commit index does not decrease while it runs.
 */
export const monotonicity = (): Invariant => {
  const property = "Monotonicity"
  /**
   * The latest term and vote that each node has made durable, and may therefore have sent to others. The key
   * is the id of the node's store (its data directory), so a node whose disk was wiped starts afresh.
   */
  const lastDurable = new Map<StoreId, Pick<NodeState.NodeState, "currentTerm" | "votedFor">>()

  const checkTermAndVote = (nodeId: NodeId, state: NodeState.NodeState) => {
    const last = lastDurable.get(state.storeId)
    if (last === undefined) return
    if (state.currentTerm < last.currentTerm) {
      throw new Violation(property, nodeId, `its term fell from ${last.currentTerm} to ${state.currentTerm}`)
    }
    const isSameTerm = state.currentTerm === last.currentTerm
    if (isSameTerm && last.votedFor !== null && state.votedFor !== last.votedFor) {
      throw new Violation(
        property,
        nodeId,
        `in term ${state.currentTerm} it voted for ${last.votedFor}, then for ${state.votedFor}`
      )
    }
  }

  return {
    property,
    onStart: checkTermAndVote,
    onTurn: (nodeId, { before, after }) => {
      if (after.commitIndex < before.commitIndex) {
        throw new Violation(
          property,
          nodeId,
          `its commit index fell from ${before.commitIndex} to ${after.commitIndex}`
        )
      }
      if (after.currentTerm < before.currentTerm) {
        throw new Violation(
          property,
          nodeId,
          `its term fell from ${before.currentTerm} to ${after.currentTerm}`
        )
      }
      // A node tells nobody of a term or vote that is not yet durable, so it may lose them in a crash.
      const isDurable = after.durability.hardStateSeq <= after.durability.durableSeq
      if (!isDurable) return
      const known = lastDurable.get(after.storeId)
      if (known?.currentTerm === after.currentTerm && known.votedFor === after.votedFor) return
      checkTermAndVote(nodeId, after)
      lastDurable.set(after.storeId, { currentTerm: after.currentTerm, votedFor: after.votedFor })
    }
  }
}
