/**
 * What a node does about a _contradiction_: a message which shows that a leader lacks entries that are
 * committed on this node. `MessageCheck` drops such a message, and `Transition` records the contradiction.
 *
 * Raft rules contradictions out (Leader Completeness, section 5.4) as long as no voter forgets its log. But a
 * voter whose volume was rolled back can help to elect such a leader, and then this node may have the last
 * copy of acknowledged writes. So it remembers the contradiction, even across restarts, and does not let a
 * snapshot replace its data. It does not stop, because a faulty member could then stop all others with one
 * message each.
 *
 * The contradiction is cleared when a later entry is committed on this node. A majority has then extended
 * this node's log, so the contradicting message came from a faulty member, or from a leader that has
 * committed nothing. To make that recovery possible, a contradicted node still votes, and accepts entries
 * that follow its own.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import * as LogMatching from "./LogMatching.ts"
import type { NodeState } from "./NodeState.ts"

/** Whether a leader's message shows that its log lacks an entry that is committed on this node. */
export const isShownBy = (state: NodeState, message: RaftMessage): boolean => {
  switch (message._tag) {
    case "InstallSnapshot":
      return LogMatching.differsFromCommitted(state, message.snapshot.lastIndex, message.snapshot.lastTerm)
    case "AppendEntries":
      return LogMatching.contradictsCommitted(state, message)
    default:
      return false
  }
}

/**
 * Records a contradiction by `leader`, unless one is already recorded. The record names the last entry that
 * is both committed and durable here. After a restart the node treats that index as committed, so the entry
 * must still be in its log then.
 */
export const record = (state: NodeState, leader: NodeId): NodeState => {
  const index = LogIndex.min(state.commitIndex, state.durability.durableIndex)
  return state.contradiction === undefined ? { ...state, contradiction: { leader, index } } : state
}

/** Whether this node drops a message because of a contradiction that it has recorded earlier. */
export const forbids = ({ commitIndex, contradiction }: NodeState, message: RaftMessage): boolean => {
  if (contradiction === undefined) return false
  switch (message._tag) {
    case "InstallSnapshot":
      // The snapshot would replace this node's data.
      return true
    case "ReadIndexReply":
      // The node would answer reads from a state that is not the leader's.
      return true
    case "AppendEntries":
      // An append that ends before the commit index does not reveal whether the leader has all committed
      // entries.
      return LogMatching.lastIndexOf(message) < commitIndex
    default:
      return false
  }
}

/** The commit index has advanced, which clears any contradiction. */
export const onCommitted = (state: NodeState): NodeState =>
  state.contradiction === undefined ? state : { ...state, contradiction: undefined }
