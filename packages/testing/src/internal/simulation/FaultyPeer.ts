/**
 * Messages of a process that does not follow the protocol: well-formed, but with wrong contents. They are
 * derived from the state of the receiver, so that it does not reject them too early.
 *
 * A faulty peer does not send a newer configuration that contains both itself and the receiver: a node must
 * accept that, because others may have joined while it was unreachable (see `raft/consensus/MessageCheck`).
 */
import { Configurations, LogEntry, Membership, type NodeState } from "@effect-raft/core/unstable"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"

/** The id of a process that is not a member. */
export const id = NodeId.make("outsider")

/** Returns an integer from 0 up to, but not including, `bound`. */
export type Draw = (bound: number) => number

/** A random message for a node in this state. */
export const message = (draw: Draw, state: NodeState.NodeState): RaftMessage => {
  const { commitIndex, currentTerm, log } = state
  const pick = <A>(list: ReadonlyArray<A>): A => list[draw(list.length)]!
  const most = Number.MAX_SAFE_INTEGER
  const drawTerm = () =>
    pick([
      0,
      currentTerm,
      currentTerm,
      currentTerm + 1,
      currentTerm + 1,
      currentTerm + 50,
      most - 1,
      most
    ]) as Term
  const drawIndex = () =>
    pick([0, 1, commitIndex, log.base.index, log.lastIndex, log.lastIndex + 1, most - 9, most]) as LogIndex
  const round = () => pick([0, state.role._tag === "Leader" ? state.role.round : 1, most])
  const requestId = pick([0, state.nextRequestId - 1, state.nextRequestId, most])
  const term = drawTerm()
  const attached = pick<{ readonly configuration?: Membership.Configuration }>([
    {},
    {
      configuration: { index: drawIndex(), membership: Membership.ofVoters({ outsider: "memory:outsider" }) }
    },
    { configuration: Configurations.latest(state.configurations) }
  ])

  switch (draw(15)) {
    case 0:
      return {
        _tag: "PreVote",
        term,
        wallMillis: 0,
        lastLogIndex: drawIndex(),
        lastLogTerm: drawTerm(),
        ...attached
      }
    case 1:
      return { _tag: "PreVoteReply", term, requestedTerm: drawTerm(), granted: draw(2) === 0 }
    case 2: {
      const leadershipTransfer = draw(2) === 0
      const last = { lastLogIndex: drawIndex(), lastLogTerm: drawTerm() }
      return {
        _tag: "RequestVote",
        term,
        candidateStoreId: state.storeId,
        wallMillis: 0,
        ...last,
        leadershipTransfer,
        ...attached
      }
    }
    case 3:
      return {
        _tag: "RequestVoteReply",
        term,
        candidateStoreId: state.storeId,
        voterStoreId: state.storeId,
        granted: draw(2) === 0
      }
    case 4:
    case 5:
    case 6: {
      // The largest index has no successor for an entry.
      const prevLogIndex = Math.min(drawIndex(), most - 9) as LogIndex
      const prev = { prevLogIndex, prevLogTerm: drawTerm() }
      const blocks = draw(3) === 0 ? [] : [block(draw, prevLogIndex + 1, drawTerm())]
      return {
        _tag: "AppendEntries",
        term,
        clockSkewSeconds: 0,
        ...prev,
        blocks,
        leaderCommit: drawIndex(),
        round: round(),
        ...attached
      }
    }
    case 7:
      return { _tag: "CommitNotice", term, leaderCommit: drawIndex() }
    case 8:
      return {
        _tag: "AppendEntriesAccepted",
        term,
        wallMillis: 0,
        matchIndex: drawIndex(),
        appliedIndex: drawIndex(),
        isFull: true,
        round: round()
      }
    case 9: {
      const conflict = { conflictTerm: drawTerm(), conflictIndex: drawIndex() }
      return { _tag: "AppendEntriesRejected", term, prevLogIndex: drawIndex(), ...conflict, round: round() }
    }
    case 10:
      return { _tag: pick(["StaleTerm", "TimeoutNow"]), term }
    case 11:
      return { _tag: "ReadIndex", term, requestId }
    case 12:
      return { _tag: "ReadIndexReply", term, requestId, readIndex: drawIndex() }
    case 13: {
      const snapshot = {
        id: "outsider-1",
        lastIndex: drawIndex(),
        lastTerm: drawTerm(),
        lastTimestampMillis: 0,
        termStartMillis: 0,
        membership: pick([Membership.none, state.membership])
      }
      const data = new Uint8Array(draw(3))
      return { _tag: "InstallSnapshot", term, snapshot, sizeBytes: draw(4), offset: pick([0, 1, most]), data }
    }
    default: {
      const snapshotId = state.snapshot?.id ?? "outsider-1"
      const matchIndex = pick([0 as LogIndex, drawIndex()])
      return { _tag: "InstallSnapshotReply", term, snapshotId, offset: drawIndex(), matchIndex }
    }
  }
}

/** Entries of any kind with invalid contents. */
const block = (draw: Draw, firstIndex: number, term: Term): LogEntry.EntryBlock => {
  const entries = Array.from({ length: 1 + draw(3) }, () => ({
    kind: LogEntry.EntryKind.literals[draw(LogEntry.EntryKind.literals.length)]!,
    payload: new Uint8Array(draw(3))
  }))
  return LogEntry.encodeBlock(entries, { firstIndex: firstIndex as LogIndex, term, timestampMillis: 0 })
}
