/**
 * Passes the result of each turn on to the calls that are waiting for it. In a turn, the actor applies the
 * rules of Raft to a batch of requests and events (see `Turn`). The rules know nothing about callers. They
 * only emit _actions_, such as "these proposals were appended" or "these reads are confirmed".
 *
 * `RaftCalls` creates this, and the actor calls `settle` directly after each turn.
 */
import type * as Effect from "effect/Effect"
import { NotLeader } from "../errors/Unavailable.ts"
import type { AdminCalls } from "../calls/AdminCalls.ts"
import type { ForwardAdmission } from "../calls/ForwardAdmission.ts"
import type * as Forwarding from "../calls/Forwarding.ts"
import { type QueueingNode, toRefusal } from "../calls/ProposalQueue.ts"
import { countsAsVoter, leaderOf, type NodeState } from "../consensus/NodeState.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import type { Applier } from "./Applier.ts"
import type * as LogAdmission from "./LogAdmission.ts"
import type { Node } from "./Node.ts"
import type { Turn } from "./Turn.ts"

/** The places where calls wait, besides the node's `proposals` and `reads`. */
interface WaitingCalls extends Pick<QueueingNode, "refuse"> {
  /** Changes of the membership, and transfers of the leadership. */
  readonly admin: AdminCalls
  /** On a leader, the commands that are waiting for capacity in the log. */
  readonly admission: Effect.Success<ReturnType<typeof LogAdmission.make>>
  /** On a follower, the commands that are waiting to be forwarded to the leader. */
  readonly forwardAdmission: ForwardAdmission
  /** The commands that have been forwarded, by this node or to it. */
  readonly forwarder: ReturnType<typeof Forwarding.make>
}

export const make = (node: Node, applier: Applier, calls: WaitingCalls) => {
  const { proposals, reads } = node
  const { admin, admission, forwardAdmission, forwarder, refuse } = calls
  /** The last term in which this node led and then stepped down on purpose. */
  let transferredTerm: number | undefined

  /** Answers the calls that the turn has completed, and lets those that still wait react to the new state. */
  const settle = (turn: Turn): void => {
    const { actions, after, before, nowMillis } = turn
    const hasSteppedDown = before.role._tag === "Leader" && after.role._tag !== "Leader"

    // This resets the count of the proposals in the mailbox. It must come first, because a caller that is
    // answered may propose its next command at once.
    admission.onTaken(nowMillis)
    const appliedIndex = applier.appliedIndex()
    recordAndAnswer(turn, appliedIndex)

    // `readableIndex` is set while the applier waits at an entry that it has postponed. The applier does not
    // see new entries during that wait, so it would not release the reads that were waiting for them. There
    // can be such reads, because a follower may learn a read index before it has the entries up to that
    // index.
    const isApplierWaiting = reads.readableIndex !== undefined
    if (isApplierWaiting && after.commitIndex > before.commitIndex) reads.onApplied(appliedIndex)
    admin.onTurn(before, after, actions)
    // The next leader may or may not commit this node's uncommitted entries, so their outcome is unknown.
    if (hasSteppedDown) proposals.failAfter(after.commitIndex)
    if (leaderOf(after) !== leaderOf(before)) onLeaderChanged(turn)

    // The commands that wait in queues may now fit, or may have to be refused.
    if (admission.queue.size > 0) admission.onTurn(turn)
    forwardAdmission.onTurn(before, after, nowMillis)
    forwarder.reportQueued(nowMillis)

    if (hasSteppedDown && isDeliberateStepDown(before, after)) transferredTerm = before.currentTerm
  }

  /**
   * Records the log indexes that the turn has given to proposals and membership changes, and then answers the
   * proposals and reads that its actions concern.
   *
   * That takes two passes over the actions. Completing a Deferred runs its caller at once, and the caller may
   * stop the node. If some appended proposals had not been recorded by then, `RaftCalls.failProposals` would
   * tell their callers that they had no effect, although they are in the log.
   */
  const recordAndAnswer = (turn: Turn, appliedIndex: LogIndex): void => {
    const { actions, after, proposed } = turn
    // `proposed` has a group of proposals for each `ProposalsAppended` or `ProposalsRefused`, in the order of
    // these actions. This is the index of the next group.
    let groupToRecord = 0
    for (const action of actions) {
      switch (action._tag) {
        case "MembershipAppended":
          admin.onAppended(action)
          break
        case "ProposalsAppended":
          proposals.add(
            { index: action.firstIndex, term: action.term },
            proposed[groupToRecord]!,
            turn.nowMillis
          )
          groupToRecord += 1
          break
        case "ProposalsRefused":
          groupToRecord += 1
          break
        default:
          break
      }
    }

    let groupToAnswer = 0
    for (const action of actions) {
      switch (action._tag) {
        case "ProposalsAppended":
          proposals.answerSubmitted(proposed[groupToAnswer]!, action.term)
          groupToAnswer += 1
          break
        case "ProposalsRefused":
          refuse(proposed[groupToAnswer]!, toRefusal(action.reason, after))
          groupToAnswer += 1
          break
        case "ReadsConfirmed":
          reads.confirm(action.readIds, action.readIndex, appliedIndex)
          break
        case "ReadsRefused":
          reads.fail(action.readIds, new NotLeader({ leader: leaderOf(after) }))
          break
        default:
          break
      }
    }
  }

  /**
   * If the previous leader had fallen silent, the forwarder fails commands that were sent to it, because
   * waiting for its replies would only delay their retry. If that leader was not silent, as in a transfer,
   * its replies will still arrive.
   */
  const onLeaderChanged = ({ after, before, nowMillis }: Turn): void => {
    const wasSilent = nowMillis - before.lastLeaderContactMillis >= after.config.electionTimeoutMillis
    if (!wasSilent) return
    const leader = leaderOf(after)
    if (leader === null) forwarder.onLeaderSilent()
    else forwarder.onFailover(leader)
  }

  return {
    settle,
    /**
     * Whether this node's leadership in `term` ended with a transfer, or with its own removal or demotion.
     * Only the last such term is remembered.
     */
    hasTransferred: (term: number) => term === transferredTerm
  }
}

/** Whether a leader that has stepped down was transferring its leadership, or is no longer a voter. */
const isDeliberateStepDown = (before: NodeState, after: NodeState): boolean => {
  const wasTransferring = before.role._tag === "Leader" && before.role.transfer !== undefined
  return wasTransferring || !countsAsVoter(after, after.self)
}
