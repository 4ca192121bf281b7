/**
 * Linearizable reads without a log entry (paper, section 8; thesis, section 6.4).
 *
 * The leader records its commit index as the read index, confirms that it is still the leader, and then the
 * read can run on any node that has applied the log up to that index. To confirm its leadership it uses a
 * round: every append carries the number of the newest round, every reply echoes it, and once a quorum has
 * replied to a round, no other leader was elected before that round began. Reads that arrive together share a
 * round. A follower requests a read index from the leader and reads its own state.
 *
 * With a valid lease (see Lease) the leader confirms reads without a round.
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

/** Read requests from clients of this node. */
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
  if (role._tag === "Leader") return begin(state, role, { _tag: "Local", readIds }, context)
  if (role._tag !== "Follower" || role.leader === null || Removal.isRemoved(state)) {
    context.emit({ _tag: "ReadsRefused", readIds })
    return state
  }
  const request: ReadRequest = { requestId: state.nextRequestId, askedMillis: context.nowMillis, readIds }
  ask(state, role.leader, request, context.emit)
  return {
    ...state,
    nextRequestId: state.nextRequestId + 1,
    role: { ...role, reads: [...role.reads, request] }
  }
}

const ask = (state: NodeState, leader: NodeId, request: ReadRequest, emit: Emit): void =>
  emit({
    _tag: "SendNow",
    to: leader,
    message: { _tag: "ReadIndex", term: state.currentTerm, requestId: request.requestId }
  })

/** The request or the reply may have been lost. Requests are retried until the request timeout. */
export const onRetryDue = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Follower" || role.leader === null) return state
  const reads = role.reads.filter((read) => !isOverdue(state, read, context))
  for (const read of role.reads)
    if (!reads.includes(read)) context.emit({ _tag: "ReadsRefused", readIds: read.readIds })
  for (const read of reads) ask(state, role.leader, read, context.emit)
  return { ...state, role: { ...role, reads } }
}

/**
 * A leader refuses reads that no quorum confirms in time. Without `checkQuorum` they would otherwise wait
 * forever.
 */
export const dropOverdue = (state: NodeState, context: StepContext): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const reads = role.reads.filter((read) => !isOverdue(state, read, context))
  if (reads.length === role.reads.length) return state
  for (const read of role.reads) {
    if (read.reader._tag === "Local" && !reads.includes(read)) {
      context.emit({ _tag: "ReadsRefused", readIds: read.reader.readIds })
    }
  }
  return { ...state, role: { ...role, reads } }
}

const isOverdue = (state: NodeState, read: { readonly askedMillis: number }, context: Readings): boolean =>
  context.nowMillis - read.askedMillis >= state.config.requestTimeoutMillis

/** A read index request from a follower. Only the leader of the request's term answers it. */
export const onReadIndex = (
  state: NodeState,
  from: NodeId,
  message: ReadIndex,
  context: StepContext
): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const isAsked = role.reads.some(
    ({ reader }) => reader._tag === "Remote" && reader.from === from && reader.requestId === message.requestId
  )
  const reader: Reader = { _tag: "Remote", from, requestId: message.requestId }
  return isAsked ? state : begin(state, role, reader, context)
}

const begin = (state: NodeState, role: Leader, reader: Reader, context: StepContext): NodeState => {
  const read: PendingRead = {
    reader,
    askedMillis: context.nowMillis,
    readIndex: LogIndex.zero,
    round: undefined
  }
  return confirmReads({ ...state, role: { ...role, reads: [...role.reads, read] } }, context.emit)
}

/**
 * Answers all reads that can be confirmed. Call it when the commit index or a confirmed round has advanced.
 */
export const confirmReads = (state: NodeState, emit: Emit): NodeState => {
  const { role } = state
  return role._tag !== "Leader" || role.reads.length === 0
    ? state
    : answerConfirmed(startRound(state, role), emit)
}

/**
 * Gives new reads their read index and begins a round for them. A new leader does not know the commit index
 * until an entry of its own term is committed (section 8), so its first reads wait for that.
 */
const startRound = (state: NodeState, role: Leader): NodeState => {
  const isNew = (read: PendingRead) => read.round === undefined
  if (state.commitIndex < role.termStartIndex || !role.reads.some(isNew)) return state
  // With three voters, the leader and the requesting follower are a quorum, and no round is needed.
  const needsAnswers = (read: PendingRead) =>
    roundConfirmedByQuorum(state, role, askerOf(read)) < Number.POSITIVE_INFINITY
  const round = role.reads.some((read) => isNew(read) && needsAnswers(read)) ? role.round + 1 : role.round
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
  const reads = role.reads.filter((read) => !isConfirmed(read))
  if (reads.length === role.reads.length) return state
  for (const read of role.reads) if (isConfirmed(read)) answer(state, read, emit)
  return { ...state, role: { ...role, reads } }
}

/**
 * The newest round that a quorum has confirmed. The leader and the requesting follower always count as
 * confirming.
 */
const roundConfirmedByQuorum = (state: NodeState, role: Leader, asker?: NodeId): number =>
  Quorum.reachedByMajority(state, (voter) =>
    voter === state.self || voter === asker
      ? Number.POSITIVE_INFINITY
      : (role.progress.get(voter)?.confirmedRound ?? 0)
  )

/**
 * The follower that requested the read. The request proves that the follower still had this leader after the
 * read began. It proves nothing for other reads, because it may have been sent before they began.
 */
const askerOf = ({ reader }: PendingRead): NodeId | undefined =>
  reader._tag === "Remote" ? reader.from : undefined

const answer = (state: NodeState, read: PendingRead, emit: Emit): void => {
  const { reader, readIndex } = read
  if (reader._tag === "Local") return emit({ _tag: "ReadsConfirmed", readIds: reader.readIds, readIndex })
  emit({
    _tag: "SendNow",
    to: reader.from,
    message: { _tag: "ReadIndexReply", term: state.currentTerm, requestId: reader.requestId, readIndex }
  })
}

/** The read index from the leader. It is a commit index, so this node can also use it to advance its own. */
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

/** The node is leaving its role, so its pending reads cannot be confirmed. Followers retry their requests. */
export const refuseAll = (state: NodeState, emit: Emit): void => {
  const { role } = state
  const readIds =
    role._tag === "Follower"
      ? role.reads.flatMap((read) => read.readIds)
      : role._tag === "Leader"
        ? role.reads.flatMap((read) => (read.reader._tag === "Local" ? read.reader.readIds : []))
        : []
  if (readIds.length > 0) emit({ _tag: "ReadsRefused", readIds })
}
