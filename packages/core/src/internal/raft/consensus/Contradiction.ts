/**
 * What a node does when a leader lacks entries that are committed on this node.
 *
 * Raft rules that out (Leader Completeness, section 5.4) as long as no voter forgets its log. But a voter
 * whose volume was rolled back can help to elect such a leader, and then this node may have the last copy of
 * acknowledged writes. So it remembers the contradiction, even across restarts, and does not let a snapshot
 * replace its data. It does not stop, because no message may stop a node.
 *
 * The contradiction is cleared when a later entry is committed on this node. A majority has then extended
 * this node's log, so the message came from a faulty member, or from a leader that has committed nothing. To
 * make that possible, the node still votes, and accepts entries that follow its own.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import * as LogMatching from "./LogMatching.ts"
import type { NodeState } from "./NodeState.ts"

/** Whether a leader's message shows that its log lacks an entry that is committed on this node. */
export const isShownBy = (state: NodeState, message: RaftMessage): boolean =>
  message._tag === "InstallSnapshot"
    ? LogMatching.differsFromCommitted(state, message.snapshot.lastIndex, message.snapshot.lastTerm)
    : message._tag === "AppendEntries" && LogMatching.contradictsCommitted(state, message)

/**
 * Records the first contradiction. Only durable entries count, because after a restart the node treats the
 * index as committed.
 */
export const record = (state: NodeState, leader: NodeId): NodeState => {
  const index = LogIndex.min(state.commitIndex, state.durability.durableIndex)
  return state.contradiction === undefined ? { ...state, contradiction: { leader, index } } : state
}

/**
 * Whether a contradicted node drops a message. A snapshot would replace its data, and a read index would let
 * it answer from a state that is not the leader's. An append that ends before the commit index does not
 * reveal whether the leader's log agrees with this node's.
 */
export const forbids = ({ commitIndex, contradiction }: NodeState, message: RaftMessage): boolean =>
  contradiction !== undefined &&
  (message._tag === "InstallSnapshot" ||
    message._tag === "ReadIndexReply" ||
    (message._tag === "AppendEntries" && LogMatching.lastIndexOf(message) < commitIndex))

/** The commit index has advanced. */
export const onCommitted = (state: NodeState): NodeState =>
  state.contradiction === undefined ? state : { ...state, contradiction: undefined }
