/**
 * Which messages a node accepts. All others are dropped before they can change a term, a vote or the log.
 *
 * Raft assumes that messages come from correct servers of the same cluster. A process outside the cluster, or
 * a faulty one, must not be able to stop the cluster. So a message is accepted if
 *
 * - the sender is a member in a configuration that is, or may again be, in effect on this node; or the message
 *   contains a newer configuration with both nodes, because the sender may have joined while this node was
 *   behind (thesis, section 4.1);
 * - its term is not implausibly high, because a term is durable and never decreases;
 * - a correct node could have sent it, and it leaves this node's committed entries intact (see Contradiction).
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

/** The limit for a node that is still in term 0. It leaves half of all safe integers for later elections. */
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
  // A message from an old term is handled by the term check in Transition, and a pre-vote by
  // `Election.onPreVote`.
  if (message.term < state.currentTerm) return undefined
  if (!isPossible(state, from, message)) return "Impossible"
  if (!Contradiction.isShownBy(state, message))
    return Contradiction.forbids(state, message) ? "Contradicted" : undefined
  // After a crash, a node may have stored a snapshot but not the term in which it arrived. A leader of an
  // earlier term need not have the snapshot's entries.
  return message.term < RaftLog.termAt(state.log, state.commitIndex)! ? "Impossible" : "Contradicted"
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

/** A peer counts as a member while any configuration that may stay in effect contains it. */
export const mayBeMember = ({ commitIndex, configurations }: NodeState, id: NodeId): boolean =>
  Configurations.lastCommittedAndLater(configurations, commitIndex).some(({ membership }) =>
    Membership.isMember(membership, id)
  )

const configurationIn = (message: RaftMessage): Configuration | undefined =>
  "configuration" in message ? message.configuration : undefined

/**
 * Whether `attached` contains both nodes and is newer than the last configuration that is certainly committed
 * here. That is the one before the latest, because the latest may still be truncated.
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
      return (
        state.role._tag !== "Leader" ||
        message.term > state.currentTerm ||
        isExpectedReply(state, state.role, message)
      )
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

/** Whether a reply refers to a round that has begun, and to indexes in this leader's log. */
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
