/**
 * Which messages a node accepts. `Transition` drops all others before they can change a term, a vote or the
 * log (see docs/decisions/message-checks.md).
 *
 * Raft assumes that messages come from correct servers of the same cluster. But a process outside the
 * cluster, or a faulty member, must not be able to stop the cluster. So a message is accepted only if all of
 * these hold:
 *
 * - The sender is a member in a configuration that is, or may again be, in effect on this node.
 *   Alternatively, the message contains a newer configuration with both nodes, because the sender may have
 *   joined while this node was behind (thesis, section 4.1). Asking the known members about the sender would
 *   not do, because they may all be gone.
 * - Its term is not implausibly high. A term is durable and never decreases, so a node that had stored one
 *   near the largest safe integer could never start another election.
 * - A correct node could have sent it.
 * - It leaves this node's committed entries intact (see `Contradiction`).
 */
import type { Configuration } from "../model/Membership.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import {
  type AppendEntriesAccepted,
  type AppendEntriesRejected,
  type InstallSnapshotReply,
  isReply,
  type RaftMessage
} from "../model/RaftMessage.ts"
import * as Term from "../model/Term.ts"
import type { DropReason } from "./Action.ts"
import * as Configurations from "./Configurations.ts"
import * as Contradiction from "./Contradiction.ts"
import * as LogMatching from "./LogMatching.ts"
import { type Leader, leaderOf, type NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"
import * as Snapshotting from "./Snapshotting.ts"

/**
 * How many terms ahead of this node a message may be. Each term begins with an election, which takes an
 * election timeout: at ten elections per second it takes three years to reach this limit.
 */
const maxTermsAhead = 1_000_000_000

/**
 * The highest term that a node accepts while it is still in term 0, and so has no term of its cluster to
 * compare with. The limit leaves half of all safe integers for later elections.
 */
const maxFirstTerm = 2 ** 52

/** Why `message` is dropped, or `undefined` if it is accepted. */
export const dropReasonOf = (
  state: NodeState,
  from: NodeId,
  message: RaftMessage
): DropReason | undefined => {
  if (!isMember(state, from) && !isMemberInNewerConfiguration(state, from, configurationIn(message)))
    return isReply(message._tag) ? "ReplyFromNonMember" : "NotAMember"
  if (isTooFarAhead(state.currentTerm, message.term)) return "TermTooFarAhead"
  // The remaining checks assume a message from the current term or a later one. An older message is rejected
  // or ignored by the term check in `Transition`, or by `Election` if it belongs to a pre-vote.
  if (message.term < state.currentTerm) return undefined
  if (!isPossible(state, from, message)) return "Impossible"
  if (Contradiction.isShownBy(state, message)) {
    // After a crash, a node may have stored a snapshot but not the term in which it arrived, so that its
    // committed entries are from a later term than its own. A leader of an earlier term need not have those
    // entries. Its message is dropped as `Impossible`, so that no contradiction is recorded.
    const committedTerm = RaftLog.termAt(state.log, state.commitIndex)!
    return message.term < committedTerm ? "Impossible" : "Contradicted"
  }
  return Contradiction.forbids(state, message) ? "Contradicted" : undefined
}

/**
 * Whether `id` is another member as far as this node knows. A leader also accepts messages from a removed
 * node while it is still replicating the removal to that node. A follower accepts messages from its leader
 * even before it has a configuration that includes the leader.
 */
export const isMember = (state: NodeState, id: NodeId): boolean => {
  if (id === state.self) return false
  if (state.role._tag === "Leader" && state.role.progress.get(id) !== undefined) return true
  return leaderOf(state) === id || mayBeMember(state, id)
}

/**
 * Whether `id` is a member in the last committed configuration or in a later one. Any of these may end up in
 * effect, because uncommitted configurations can still be truncated.
 */
export const mayBeMember = ({ commitIndex, configurations }: NodeState, id: NodeId): boolean =>
  Configurations.lastCommittedAndLater(configurations, commitIndex).some(({ membership }) =>
    Membership.isMember(membership, id)
  )

const configurationIn = (message: RaftMessage): Configuration | undefined =>
  "configuration" in message ? message.configuration : undefined

/**
 * Whether the configuration that the sender has `attached` to its message proves that the sender is a member.
 * It must contain both nodes, and be newer than the last configuration that is certainly committed here, or a
 * removed node could use an old one. That is the configuration before the latest, because the latest may
 * still be truncated.
 */
const isMemberInNewerConfiguration = (
  state: NodeState,
  from: NodeId,
  attached: Configuration | undefined
): boolean =>
  attached !== undefined &&
  from !== state.self &&
  attached.index > Configurations.previous(state.configurations).index &&
  Membership.isMember(attached.membership, from) &&
  Membership.isMember(attached.membership, state.self)

const isTooFarAhead = (currentTerm: Term.Term, term: Term.Term): boolean =>
  term > (currentTerm === Term.zero ? maxFirstTerm : currentTerm + maxTermsAhead)

/** Whether a correct node could send this message in the current term or a later one. */
const isPossible = (state: NodeState, from: NodeId, message: RaftMessage): boolean => {
  switch (message._tag) {
    case "PreVote":
    case "RequestVote":
      // The candidate has just entered this term, or is about to, so its log cannot contain entries from the
      // term (section 5.2).
      return message.lastLogTerm < message.term
    case "AppendEntries":
      return !isSecondLeader(state, message) && LogMatching.isPossible(message)
    case "CommitNotice":
      return !isSecondLeader(state, message)
    case "InstallSnapshot":
      return !isSecondLeader(state, message) && Snapshotting.isPossible(message)
    case "AppendEntriesAccepted":
    case "AppendEntriesRejected":
    case "InstallSnapshotReply":
      // Only a leader acts on the content of these replies, and only if they are from its own term.
      if (state.role._tag !== "Leader" || message.term > state.currentTerm) return true
      return isExpectedReply(state, state.role, message)
    default:
      return true
  }
}

/**
 * Whether the message claims that another node is the leader in this leader's term (Election Safety, section
 * 5.2).
 */
const isSecondLeader = (state: NodeState, { term }: RaftMessage): boolean =>
  state.role._tag === "Leader" && term === state.currentTerm

/**
 * Whether a reply could answer something that this leader has sent. Its indexes must be in the leader's log,
 * and the heartbeat round that it echoes must have begun. A reply to a future round could otherwise confirm
 * reads that arrive after it (see `ReadIndex`).
 */
const isExpectedReply = (
  { log }: NodeState,
  { round }: Leader,
  message: AppendEntriesAccepted | AppendEntriesRejected | InstallSnapshotReply
): boolean => {
  switch (message._tag) {
    case "AppendEntriesAccepted":
      return message.round <= round && message.matchIndex <= log.lastIndex
    case "AppendEntriesRejected":
      return (
        message.round <= round &&
        message.prevLogIndex <= log.lastIndex &&
        message.conflictIndex > 0 &&
        message.conflictIndex <= message.prevLogIndex
      )
    case "InstallSnapshotReply":
      return message.matchIndex <= log.lastIndex
  }
}
