/**
 * Leadership transfer (thesis, section 3.10).
 *
 * The leader stops accepting commands and replicates its whole log to the target. When everything is committed, it
 * sends `TimeoutNow`, and the target starts an election at once. Voters do not protect the old leader in this election,
 * because it asked for it. If the transfer does not complete within an election timeout, the leader aborts it and
 * accepts commands again.
 */
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { TimeoutNow } from "../model/RaftMessage.ts"
import type { Emit, TransferRefusal } from "./Action.ts"
import * as Election from "./Election.ts"
import {
  isLeader,
  isRoundOverdue,
  type Leader,
  type NodeState,
  otherVoters,
  type Readings,
  type StepContext,
  type Transfer
} from "./NodeState.ts"
import * as Succession from "./Succession.ts"

/** A call requests a transfer to `to`, or to the best successor if that is `null`. */
export const onRequested = (
  state: NodeState,
  request: { readonly requestId: number; readonly to: NodeId | null },
  context: StepContext
): NodeState => {
  const { requestId } = request
  const { role } = state
  const to = request.to ?? bestSuccessor(state, context)
  const reason = refusal(state, to)
  if (reason !== undefined || to === undefined || role._tag !== "Leader") {
    context.emit({ _tag: "TransferRefused", requestId, to: request.to, reason: reason ?? "NoSuccessor" })
    return state
  }
  context.emit({ _tag: "TransferBegun", requestId, to })
  const deadlineMillis = context.nowMillis + state.config.electionTimeoutMillis
  const transfer: Transfer = { requestId, to, deadlineMillis, timeoutNowHeartbeat: -1 }
  return { ...state, role: { ...role, transfer } }
}

const refusal = (state: NodeState, to: NodeId | undefined): TransferRefusal | undefined => {
  const { role } = state
  if (role._tag !== "Leader") return "NotLeader"
  if (role.transfer !== undefined) return "InProgress"
  if (to === undefined) return "NoSuccessor"
  if (to === state.self) return "AlreadyLeader"
  return Membership.isVoter(state.membership, to) ? undefined : "NotAVoter"
}

/**
 * The responding voter with the longest matching log, by `Succession` among equals; `undefined` if none responds. A
 * preferred leader that does not keep up comes last, because it may have the whole log and still be replaying it.
 */
export const bestSuccessor = (state: NodeState, context: Readings): NodeId | undefined => {
  if (!isLeader(state)) return undefined
  const lagging = isRoundOverdue(state, context) ? state.succession.preferredLeader : undefined
  let best: { readonly voter: NodeId; readonly rank: number } | undefined
  for (const voter of otherVoters(state)) {
    const progress = state.role.progress.get(voter)
    if (progress === undefined || progress.isLost || progress.matchIndex === 0) continue
    if (context.nowMillis - progress.contactMillis >= state.config.electionTimeoutMillis) continue
    const rank = voter === lagging ? 0 : progress.matchIndex
    if (
      best === undefined ||
      rank > best.rank ||
      (rank === best.rank && Succession.precedes(state.succession, voter, best.voter))
    )
      best = { voter, rank }
  }
  return best?.voter
}

/**
 * Runs after every event: sends `TimeoutNow` as soon as the target has the whole log and all of it is committed. Then
 * the target can win, and no command has an unknown outcome. Repeated with each heartbeat, because it may be lost.
 */
export const proceed = (state: NodeState, emit: Emit): NodeState => {
  const { role } = state
  if (role._tag !== "Leader" || role.transfer === undefined) return state
  const { to, timeoutNowHeartbeat } = role.transfer
  const isReady =
    role.progress.get(to)?.matchIndex === state.log.lastIndex && state.commitIndex === state.log.lastIndex
  return isReady && timeoutNowHeartbeat < role.heartbeatCount
    ? sendTimeoutNow(state, role, role.transfer, emit)
    : state
}

const sendTimeoutNow = (state: NodeState, role: Leader, transfer: Transfer, emit: Emit): NodeState => {
  emit({ _tag: "SendNow", to: transfer.to, message: { _tag: "TimeoutNow", term: state.currentTerm } })
  return {
    ...state,
    role: {
      ...role,
      transfer: { ...transfer, timeoutNowHeartbeat: role.heartbeatCount },
      timeoutNowSent: true
    }
  }
}

/** Aborts the transfer with the last heartbeat before the deadline, so commands wait at most an election timeout. */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  const { role, config } = state
  if (role._tag !== "Leader" || role.transfer === undefined) return state
  const isLast = context.nowMillis + config.heartbeatIntervalMillis > role.transfer.deadlineMillis
  return isLast ? abort(state, role, role.transfer, context.emit) : state
}

const abort = (state: NodeState, role: Leader, { requestId, to }: Transfer, emit: Emit): NodeState => {
  emit({ _tag: "TransferAbandoned", requestId, to })
  return { ...state, role: { ...role, transfer: undefined } }
}

/** The leader asks this node to take over. It starts an election at once and without pre-votes. */
export const onTimeoutNow = (
  state: NodeState,
  from: NodeId,
  _message: TimeoutNow,
  context: StepContext
): NodeState => {
  const { role } = state
  if (role._tag !== "Follower" || role.leader !== from || !Election.mayCampaign(state)) return state
  return Election.becomeCandidate(state, { leadershipTransfer: true }, context)
}

/**
 * Before a leader steps down: sends `TimeoutNow` to a successor that has all committed entries. It does not wait for
 * the result.
 */
export const nominateSuccessor = (state: NodeState, context: StepContext): void => {
  const to = bestSuccessor(state, context)
  const { role } = state
  if (role._tag !== "Leader" || to === undefined) return
  if ((role.progress.get(to)?.matchIndex ?? 0) < state.commitIndex) return
  context.emit({ _tag: "SendNow", to, message: { _tag: "TimeoutNow", term: state.currentTerm } })
}
