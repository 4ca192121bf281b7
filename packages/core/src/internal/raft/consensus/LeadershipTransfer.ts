/**
 * Leadership transfer (thesis, section 3.10).
 *
 * The leader stops accepting commands and replicates its whole log to the target. When everything is
 * committed, it sends `TimeoutNow`, and the target starts an election immediately. Voters do not protect the
 * old leader in this election, because that leader requested it. If the transfer does not complete within an
 * election timeout, or the connection to the target breaks, the leader aborts it and accepts commands again.
 */
import type { NodeId } from "../model/NodeId.ts"
import type { Emit, TransferRefusal } from "./Action.ts"
import * as ClockSkew from "./ClockSkew.ts"
import * as Configurations from "./Configurations.ts"
import * as Election from "./Election.ts"
import {
  countsAsVoter,
  isLeader,
  type Leader,
  type LeaderState,
  type NodeState,
  otherVoters,
  type Readings,
  type StepContext,
  type Transfer
} from "./NodeState.ts"
import { isResponding, type Progress } from "./Progress.ts"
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
  const reason = refusal(state, to, context)
  if (reason !== undefined || to === undefined || role._tag !== "Leader") {
    context.emit({ _tag: "TransferRefused", requestId, to: request.to, reason: reason ?? "NoSuccessor" })
    return state
  }
  context.emit({ _tag: "TransferBegun", requestId, to })
  const deadlineMillis = context.nowMillis + state.config.electionTimeoutMillis
  const transfer: Transfer = { requestId, to, deadlineMillis, timeoutNowHeartbeat: -1 }
  return { ...state, role: { ...role, transfer } }
}

/**
 * The request id of a transfer that the rules start on their own, with no call waiting for it. Call ids start
 * at 0.
 */
const noRequest = -1

/** Begins a transfer that no caller has requested. */
export const begin = (state: LeaderState, to: NodeId, context: StepContext): NodeState =>
  onRequested(state, { requestId: noRequest, to }, context)

/**
 * Whether a transfer is in progress, or starting one would leave the caller of a membership change without a
 * result.
 */
export const isBusy = ({ commitIndex, configurations, role }: LeaderState): boolean =>
  role.transfer !== undefined || Configurations.latest(configurations).index > commitIndex

const refusal = (
  state: NodeState,
  to: NodeId | undefined,
  context: Readings
): TransferRefusal | undefined => {
  const { role } = state
  if (role._tag !== "Leader") return "NotLeader"
  if (role.transfer !== undefined) return "InProgress"
  if (to === undefined) return "NoSuccessor"
  if (to === state.self) return "AlreadyLeader"
  if (!countsAsVoter(state, to)) return "NotAVoter"
  return ClockSkew.isFarAhead(state, to, context) ? "ClockAhead" : undefined
}

/**
 * The responsive voter that has applied the most, with ties going to the longest log; `undefined` if no voter
 * is responding. A voter that has just restarted may have the whole log and still be replaying it (see
 * `Replay`).
 */
export const bestSuccessor = (state: NodeState, context: Readings): NodeId | undefined =>
  bestVoter(state, context, (one, other) => byApplied(one, other) || byMatch(one, other))

const byApplied = (one: Progress, other: Progress): number => one.appliedIndex - other.appliedIndex
const byMatch = (one: Progress, other: Progress): number => one.matchIndex - other.matchIndex

/**
 * The responsive voter with the most progress, with ties broken by `Succession`. Skips voters whose clocks
 * are far ahead.
 */
const bestVoter = (
  state: NodeState,
  context: Readings,
  compare: (one: Progress, other: Progress) => number
): NodeId | undefined => {
  if (!isLeader(state)) return undefined
  let best: { readonly voter: NodeId; readonly progress: Progress } | undefined
  for (const voter of otherVoters(state)) {
    const progress = state.role.progress.get(voter)
    if (progress === undefined || progress.matchIndex === 0) continue
    if (!isResponding(progress, state.config, context.nowMillis)) continue
    if (ClockSkew.isFarAhead(state, voter, context)) continue
    const order = best === undefined ? 1 : compare(progress, best.progress)
    if (order > 0 || (order === 0 && Succession.precedes(state.succession, voter, best!.voter)))
      best = { voter, progress }
  }
  return best?.voter
}

/**
 * Runs after every event: sends `TimeoutNow` as soon as the target has the whole log and all of it is
 * committed. Then the target can win, and no command has an unknown outcome. The message is resent with each
 * heartbeat, because it may be lost.
 */
export const proceed = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Leader" || role.transfer === undefined) return state
  const { to, timeoutNowHeartbeat } = role.transfer
  // The target may have reported its clock only after the transfer began. The transfer then times out.
  if (ClockSkew.isFarAhead(state, to, context)) return state
  const isReady =
    role.progress.get(to)?.matchIndex === state.log.lastIndex && state.commitIndex === state.log.lastIndex
  if (!isReady || timeoutNowHeartbeat >= role.heartbeatCount) return state
  context.emit({ _tag: "SendNow", to, message: { _tag: "TimeoutNow", term: state.currentTerm } })
  const transfer = { ...role.transfer, timeoutNowHeartbeat: role.heartbeatCount }
  return { ...state, role: { ...role, transfer, timeoutNowSent: true } }
}

/**
 * Aborts the transfer at the last heartbeat before the deadline, so commands wait at most an election
 * timeout.
 */
export const onHeartbeatDue = (state: NodeState, context: StepContext): NodeState => {
  const { role, config } = state
  if (role._tag !== "Leader" || role.transfer === undefined) return state
  const isLast = context.nowMillis + config.heartbeatIntervalMillis > role.transfer.deadlineMillis
  return isLast ? abort(state, role, role.transfer, context.emit) : state
}

/**
 * Aborts the transfer when the connection to its target breaks, so that commands do not wait for a node that
 * is gone.
 */
export const onPeerLost = (state: NodeState, peer: NodeId, emit: Emit): NodeState => {
  const { role } = state
  return role._tag === "Leader" && role.transfer?.to === peer
    ? abort(state, role, role.transfer, emit)
    : state
}

const abort = (state: NodeState, role: Leader, { requestId, to }: Transfer, emit: Emit): NodeState => {
  emit({ _tag: "TransferAbandoned", requestId, to })
  return { ...state, role: { ...role, transfer: undefined } }
}

/**
 * The leader asks this node to take over. The node starts an election immediately, without pre-votes, unless
 * it is stopping.
 */
export const onTimeoutNow = (state: NodeState, from: NodeId, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Follower" || role.leader !== from || !Election.mayCampaign(state)) return state
  if (context.isStopping === true) return state
  return Election.becomeCandidate(state, { leadershipTransfer: true }, context)
}

/**
 * Before a leader steps down: sends `TimeoutNow` to a successor that has all committed entries. It does not
 * wait for the result.
 */
export const nominateSuccessor = (state: NodeState, context: StepContext): void => {
  // This leader has no chance to send more entries, so only the voter with the longest log is sure to win.
  const to = bestVoter(state, context, (one, other) => byMatch(one, other) || byApplied(one, other))
  const { role } = state
  if (role._tag !== "Leader" || to === undefined) return
  if ((role.progress.get(to)?.matchIndex ?? 0) < state.commitIndex) return
  context.emit({ _tag: "SendNow", to, message: { _tag: "TimeoutNow", term: state.currentTerm } })
}
