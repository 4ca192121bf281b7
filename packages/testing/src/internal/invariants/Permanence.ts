/**
 * Permanence: "Raft guarantees that committed entries are durable" (paper, section 5.3). A conflict deletes
 * entries, and a snapshot can replace a log, but no node may lose a committed entry unless a snapshot covers
 * it. The entries covered by a snapshot are committed (section 7), which a node knows from its start.
 *
 * A node in an earlier term than the leader that committed an entry may still drop it: it was not part of
 * that quorum, and follows an old leader whose messages were delayed. Because of Log Matching it is enough to
 * check the last committed entry of a log.
 */
import { LogIndex, type NodeState, RaftLog } from "@effect-raft/core/unstable"
import type { NodeId, StoreId } from "@effect-raft/core/Identity"
import type { Term } from "@effect-raft/core/LogEntry"
import { type Invariant, Violation } from "./Invariant.ts"

export const permanence = (): Invariant => {
  const property = "Permanence"
  /** The committed entries by their index: their term, and that of the leader that committed them. */
  const committed: Array<{ readonly term: Term; readonly leaderTerm: Term } | undefined> = []
  let last = LogIndex.zero

  const recordCommitted = ({ commitIndex, currentTerm, log }: NodeState.NodeState) => {
    const first = LogIndex.plus(LogIndex.max(last, log.base.index), 1)
    for (let index = first; index <= commitIndex; index = LogIndex.plus(index, 1)) {
      committed[index] = { term: RaftLog.termAt(log, index)!, leaderTerm: currentTerm }
    }
    last = LogIndex.max(last, commitIndex)
  }

  /** The last entry up to `index` that a node in `currentTerm` must not drop. */
  const lastPermanent = (index: LogIndex.LogIndex, currentTerm: Term): LogIndex.LogIndex => {
    let at = index
    while ((committed[at]?.leaderTerm ?? 0) > currentTerm) at = LogIndex.plus(at, -1)
    return at
  }

  const expectCommitted = (nodeId: NodeId, { commitIndex, log }: NodeState.NodeState) => {
    if (commitIndex < log.base.index) {
      const detail = `its log starts after index ${log.base.index}, but its commit index is ${commitIndex}`
      throw new Violation(property, nodeId, detail)
    }
  }

  return {
    property,
    onStart: expectCommitted,
    onStep: (nodeId, { after, before }) => {
      if (before.log !== after.log) {
        expectCommitted(nodeId, after)
        const index = lastPermanent(LogIndex.min(last, before.log.lastIndex), after.currentTerm)
        const term = committed[index]?.term
        const hadIt = term !== undefined && RaftLog.termAt(before.log, index) === term
        if (hadIt && index > after.log.base.index && RaftLog.termAt(after.log, index) !== term) {
          throw new Violation(
            property,
            nodeId,
            `it has dropped the entry of term ${term} at index ${index}, which is committed`
          )
        }
      }
      if (after.role._tag === "Leader" && after.commitIndex > last) recordCommitted(after)
    }
  }
}

/**
 * Monotonicity: a node's term never decreases, even after a restart (paper, section 5.1: "current term
 * numbers increase monotonically"), it votes once in a term (section 5.2), and its commit index does not
 * decrease while it runs.
 */

export const monotonicity = (): Invariant => {
  const property = "Monotonicity"
  // The last term and vote of each store that other nodes may have received.
  const sent = new Map<StoreId, Pick<NodeState.NodeState, "currentTerm" | "votedFor">>()

  const checkVote = (nodeId: NodeId, state: NodeState.NodeState) => {
    const last = sent.get(state.storeId)
    if (last === undefined) return
    if (state.currentTerm < last.currentTerm) {
      throw new Violation(property, nodeId, `its term fell from ${last.currentTerm} to ${state.currentTerm}`)
    }
    const sameTerm = state.currentTerm === last.currentTerm
    if (sameTerm && last.votedFor !== null && state.votedFor !== last.votedFor) {
      throw new Violation(
        property,
        nodeId,
        `in term ${state.currentTerm} it voted for ${last.votedFor}, then for ${state.votedFor}`
      )
    }
  }

  return {
    property,
    onStart: checkVote,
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
      // Before it is durable it was not sent, and a crash may lose it.
      const isDurable = after.durability.hardStateSeq <= after.durability.durableSeq
      if (!isDurable) return
      const known = sent.get(after.storeId)
      if (known?.currentTerm === after.currentTerm && known.votedFor === after.votedFor) return
      checkVote(nodeId, after)
      sent.set(after.storeId, { currentTerm: after.currentTerm, votedFor: after.votedFor })
    }
  }
}
