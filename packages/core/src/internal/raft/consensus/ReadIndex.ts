/**
 * Linearizable reads without a log entry (paper, section 8; thesis, section 6.4).
 *
 * The leader records its commit index as the read's _read index_, and then confirms that it is still the
 * leader. After that, the read can run on any node that has applied the log up to that index. A follower
 * requests a read index from the leader, and then reads its own state.
 *
 * The leader confirms its leadership with a _round_. It increments a counter, which every append carries and
 * every reply echoes. Once a quorum has echoed the new value, no other leader can have been elected before
 * the round began. Reads that arrive together share a round. With a valid lease (see `Lease`), the leader
 * needs no round for the reads that allow it.
 *
 * A later round also confirms the reads of earlier ones, so the next heartbeat makes up for a lost message. A
 * round goes to all peers. Sending it only to the fastest would save few messages, and would delay reads
 * whenever one of those peers failed.
 *
 * This module runs no reads. It ends each one with the action `ReadsConfirmed` or `ReadsRefused`. A read is
 * refused if the node knows no leader, has been removed or changes its role, or if the request timeout
 * passes.
 */
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { ReadIndex, ReadIndexReply } from "../model/RaftMessage.ts"
import type { Emit } from "./Action.ts"
import type { ReadsRequested } from "./Event.ts"
import type {
  Leader,
  NodeState,
  PendingRead,
  Reader,
  ReadRequest,
  Readings,
  StepContext
} from "./NodeState.ts"
import * as Lease from "./Lease.ts"
import * as Quorum from "./Quorum.ts"
import * as Removal from "./Removal.ts"

/**
 * Handles reads that callers on this node have made. A leader confirms them itself, and a follower asks its
 * leader.
 */
export const onReadsRequested = (
  state: NodeState,
  { readIds, byLease }: Omit<ReadsRequested, "_tag">,
  context: StepContext
): NodeState => {
  const { role } = state
  if (role._tag === "Leader" && byLease === true && Lease.isValid(state, role, context)) {
    context.emit({ _tag: "ReadsConfirmed", readIds, readIndex: state.commitIndex, byLease })
    return state
  }
  if (role._tag === "Leader") return addRead(state, role, { _tag: "Local", readIds }, context)
  if (role._tag !== "Follower" || role.leader === null || Removal.isRemoved(state)) {
    context.emit({ _tag: "ReadsRefused", readIds })
    return state
  }
  const request: ReadRequest = { requestId: state.nextRequestId, askedMillis: context.nowMillis, readIds }
  requestReadIndex(state, role.leader, request, context.emit)
  return {
    ...state,
    nextRequestId: state.nextRequestId + 1,
    role: { ...role, reads: [...role.reads, request] }
  }
}

const requestReadIndex = (state: NodeState, leader: NodeId, request: ReadRequest, emit: Emit): void =>
  emit({
    _tag: "SendNow",
    to: leader,
    message: { _tag: "ReadIndex", term: state.currentTerm, requestId: request.requestId }
  })

/**
 * Repeats a follower's requests for read indexes, because a request or its reply may have been lost. Reads
 * that have waited for the request timeout are refused instead.
 */
export const onRetryDue = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Follower" || role.leader === null) return state
  const waiting = role.reads.filter((read) => !isOverdue(state, read, context))
  for (const read of role.reads) {
    if (!waiting.includes(read)) context.emit({ _tag: "ReadsRefused", readIds: read.readIds })
  }
  for (const read of waiting) requestReadIndex(state, role.leader, read, context.emit)
  return { ...state, role: { ...role, reads: waiting } }
}

/**
 * Drops a leader's reads that no quorum has confirmed within the request timeout. Without `checkQuorum`, a
 * leader that is cut off never steps down, so they would otherwise wait forever. A follower is not told that
 * its request was dropped, because it has a timeout of its own.
 */
export const dropOverdue = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const waiting = role.reads.filter((read) => !isOverdue(state, read, context))
  if (waiting.length === role.reads.length) return state
  for (const read of role.reads) {
    if (read.reader._tag === "Local" && !waiting.includes(read)) {
      context.emit({ _tag: "ReadsRefused", readIds: read.reader.readIds })
    }
  }
  return { ...state, role: { ...role, reads: waiting } }
}

const isOverdue = (state: NodeState, read: { readonly askedMillis: number }, context: Readings): boolean =>
  context.nowMillis - read.askedMillis >= state.config.requestTimeoutMillis

/**
 * Handles a follower's request for a read index. Only the leader of the request's term answers it. A retry of
 * a request that is still pending is ignored.
 */
export const onReadIndex = (
  state: NodeState,
  from: NodeId,
  message: ReadIndex,
  context: StepContext
): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const isAlreadyPending = role.reads.some(
    ({ reader }) => reader._tag === "Remote" && reader.from === from && reader.requestId === message.requestId
  )
  const reader: Reader = { _tag: "Remote", from, requestId: message.requestId }
  return isAlreadyPending ? state : addRead(state, role, reader, context)
}

/** Adds a read to the leader's pending ones, and confirms it at once if that is possible. */
const addRead = (state: NodeState, role: Leader, reader: Reader, context: StepContext): NodeState => {
  const read: PendingRead = {
    reader,
    askedMillis: context.nowMillis,
    // `assignRoundToNewReads` fills in these two fields.
    readIndex: LogIndex.zero,
    round: undefined
  }
  return confirmReads({ ...state, role: { ...role, reads: [...role.reads, read] } }, context.emit)
}

/**
 * Begins a round for a leader's new reads, and answers all reads that are confirmed. Call it whenever the
 * commit index or a peer's confirmed round has advanced.
 */
export const confirmReads = (state: NodeState, emit: Emit): NodeState => {
  const { role } = state
  if (role._tag !== "Leader" || role.reads.length === 0) return state
  return answerConfirmed(assignRoundToNewReads(state, role), emit)
}

/**
 * Gives new reads their read index, and the round that will confirm them. A new leader does not know the
 * commit index until an entry of its own term is committed (section 8), so its first reads wait for that.
 *
 * Incrementing `role.round` is enough to begin a round: `Replication.sendAppends` then sends an append to
 * every peer.
 */
const assignRoundToNewReads = (state: NodeState, role: Leader): NodeState => {
  const isNew = (read: PendingRead) => read.round === undefined
  if (state.commitIndex < role.termStartIndex || !role.reads.some(isNew)) return state
  // A read needs no replies if the leader is a quorum by itself, or together with the follower that has
  // requested the read, as with three voters. If that goes for all new reads, they get the current round, and
  // no append is sent for them.
  const needsReplies = (read: PendingRead) =>
    roundConfirmedByQuorum(state, role, askerOf(read)) !== everyRound
  const needsNewRound = role.reads.some((read) => isNew(read) && needsReplies(read))
  const round = needsNewRound ? role.round + 1 : role.round
  const reads = role.reads.map((read) =>
    isNew(read) ? { ...read, readIndex: state.commitIndex, round } : read
  )
  return { ...state, role: { ...role, round, reads } }
}

/** Answers the reads that a quorum has confirmed. */
const answerConfirmed = (state: NodeState, emit: Emit): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const isConfirmed = (read: PendingRead) =>
    read.round !== undefined && read.round <= roundConfirmedByQuorum(state, role, askerOf(read))
  const waiting = role.reads.filter((read) => !isConfirmed(read))
  if (waiting.length === role.reads.length) return state
  for (const read of role.reads) {
    if (isConfirmed(read)) answerRead(state, read, emit)
  }
  return { ...state, role: { ...role, reads: waiting } }
}

/** Stands for all rounds, including those that have not begun. It is higher than each of them. */
const everyRound = Number.POSITIVE_INFINITY

/**
 * The newest round that a quorum has confirmed. The leader and `asker` (see {@link askerOf}) count as having
 * confirmed every round, so the result is `everyRound` if they need no other voter for a quorum.
 */
const roundConfirmedByQuorum = (state: NodeState, role: Leader, asker?: NodeId): number =>
  Quorum.reachedByMajority(state, (voter) =>
    voter === state.self || voter === asker ? everyRound : (role.progress.get(voter)?.confirmedRound ?? 0)
  )

/**
 * The follower that has requested the read; `undefined` for the leader's own reads.
 *
 * That follower need not reply to the round, because its request proves that it still followed this leader
 * after the read began: had it voted for a newer leader, it would have moved to a later term. The request
 * proves nothing for other reads, because it may have been sent before they began.
 */
const askerOf = ({ reader }: PendingRead): NodeId | undefined =>
  reader._tag === "Remote" ? reader.from : undefined

const answerRead = (state: NodeState, read: PendingRead, emit: Emit): void => {
  const { reader, readIndex } = read
  if (reader._tag === "Local") return emit({ _tag: "ReadsConfirmed", readIds: reader.readIds, readIndex })
  emit({
    _tag: "SendNow",
    to: reader.from,
    message: { _tag: "ReadIndexReply", term: state.currentTerm, requestId: reader.requestId, readIndex }
  })
}

/**
 * Handles the leader's answer to a follower's request. The read index is a commit index of the leader, so the
 * follower also uses it to advance its own.
 */
export const onReadIndexReply = (
  state: NodeState,
  from: NodeId,
  message: ReadIndexReply,
  emit: Emit
): NodeState => {
  const { role } = state
  if (role._tag !== "Follower" || role.leader !== from) return state
  const request = role.reads.find((read) => read.requestId === message.requestId)
  if (request === undefined) return state
  emit({ _tag: "ReadsConfirmed", readIds: request.readIds, readIndex: message.readIndex })
  const answered: NodeState = {
    ...state,
    role: { ...role, reads: role.reads.filter((read) => read !== request) }
  }
  return Quorum.followLeaderCommit(answered, message.readIndex, role.verifiedIndex)
}

/**
 * Refuses all pending reads of this node's callers. Call it when the node leaves its role, after which it
 * cannot confirm them. A leader's followers get no answer to their requests, which they retry or time out by
 * themselves.
 */
export const refuseAll = (state: NodeState, emit: Emit): void => {
  const readIds = pendingLocalReadIds(state)
  if (readIds.length > 0) emit({ _tag: "ReadsRefused", readIds })
}

const pendingLocalReadIds = ({ role }: NodeState): ReadonlyArray<number> => {
  switch (role._tag) {
    case "Follower":
      return role.reads.flatMap((read) => read.readIds)
    case "Leader":
      return role.reads.flatMap((read) => (read.reader._tag === "Local" ? read.reader.readIds : []))
    case "PreCandidate":
    case "Candidate":
      return []
  }
}
