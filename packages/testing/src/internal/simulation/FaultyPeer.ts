/**
 * Makes random messages of a _faulty peer_: a process that does not follow the protocol. The fault `Outsider`
 * sends them during a simulated run, and tests of the core feed them to Raft's rules. The messages are
 * well-formed, but have wrong contents. Their terms and indexes are derived from the state of the receiver,
 * because a node would reject purely random numbers before they reach its more interesting code.
 *
 * A faulty peer does not send a newer configuration that contains both itself and the receiver. A node must
 * accept that one, because others may have joined while it was unreachable (see
 * `raft/consensus/MessageCheck`).
 *
 * The order of the draws determines which messages a seed gives, so changing it changes the simulated runs.
 */
import { Configurations, LogEntry, Membership, type NodeState } from "@effect-raft/core/unstable"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"

/** The id of a process that is not a member. */
export const id = NodeId.make("outsider")

/** Returns an integer from 0 up to, but not including, `bound`. */
export type Draw = (bound: number) => number

const maxInteger = Number.MAX_SAFE_INTEGER

/** A huge index after which there is still room for the entries of a block. */
const maxPrevLogIndex = maxInteger - 9

/** The kinds of message to pick from. Here and in the lists below, repeating a value makes it more likely. */
const kinds = [
  "PreVote",
  "PreVoteReply",
  "RequestVote",
  "RequestVoteReply",
  "AppendEntries",
  "AppendEntries",
  "AppendEntries",
  "CommitNotice",
  "AppendEntriesAccepted",
  "AppendEntriesRejected",
  "StaleTermOrTimeoutNow",
  "ReadIndex",
  "ReadIndexReply",
  "InstallSnapshot",
  "InstallSnapshotReply"
] as const

/**
 * A random message for a node in this state. Most of its numbers are boundary cases: zero, a value at or near
 * one that the node has, or a huge one.
 */
export const message = (draw: Draw, state: NodeState.NodeState): RaftMessage => {
  const { commitIndex, currentTerm, log } = state
  const pick = <A>(list: ReadonlyArray<A>): A => list[draw(list.length)]!
  const drawTerm = () =>
    pick([
      0,
      currentTerm,
      currentTerm,
      currentTerm + 1,
      currentTerm + 1,
      currentTerm + 50,
      maxInteger - 1,
      maxInteger
    ]) as Term
  const drawIndex = () =>
    pick([
      0,
      1,
      commitIndex,
      log.base.index,
      log.lastIndex,
      log.lastIndex + 1,
      maxPrevLogIndex,
      maxInteger
    ]) as LogIndex
  const drawRound = () => pick([0, state.role._tag === "Leader" ? state.role.round : 1, maxInteger])
  const requestId = pick([0, state.nextRequestId - 1, state.nextRequestId, maxInteger])
  const term = drawTerm()
  // A message that can carry a configuration gets none, one with only the faulty peer, or the receiver's own.
  const attached = pick<{ readonly configuration?: Membership.Configuration }>([
    {},
    {
      configuration: { index: drawIndex(), membership: Membership.ofVoters({ outsider: "memory:outsider" }) }
    },
    { configuration: Configurations.latest(state.configurations) }
  ])

  switch (pick(kinds)) {
    case "PreVote":
      return {
        _tag: "PreVote",
        term,
        wallMillis: 0,
        lastLogIndex: drawIndex(),
        lastLogTerm: drawTerm(),
        ...attached
      }
    case "PreVoteReply":
      return { _tag: "PreVoteReply", term, requestedTerm: drawTerm(), granted: draw(2) === 0 }
    case "RequestVote": {
      const leadershipTransfer = draw(2) === 0
      return {
        _tag: "RequestVote",
        term,
        candidateStoreId: state.storeId,
        wallMillis: 0,
        lastLogIndex: drawIndex(),
        lastLogTerm: drawTerm(),
        leadershipTransfer,
        ...attached
      }
    }
    case "RequestVoteReply":
      return {
        _tag: "RequestVoteReply",
        term,
        candidateStoreId: state.storeId,
        voterStoreId: state.storeId,
        granted: draw(2) === 0
      }
    case "AppendEntries": {
      const prevLogIndex = Math.min(drawIndex(), maxPrevLogIndex) as LogIndex
      const prevLogTerm = drawTerm()
      const blocks = draw(3) === 0 ? [] : [drawBlock(draw, prevLogIndex + 1, drawTerm())]
      return {
        _tag: "AppendEntries",
        term,
        clockSkewSeconds: 0,
        prevLogIndex,
        prevLogTerm,
        blocks,
        leaderCommit: drawIndex(),
        round: drawRound(),
        ...attached
      }
    }
    case "CommitNotice":
      return { _tag: "CommitNotice", term, leaderCommit: drawIndex() }
    case "AppendEntriesAccepted":
      return {
        _tag: "AppendEntriesAccepted",
        term,
        wallMillis: 0,
        matchIndex: drawIndex(),
        appliedIndex: drawIndex(),
        isFull: true,
        round: drawRound()
      }
    case "AppendEntriesRejected": {
      const conflict = { conflictTerm: drawTerm(), conflictIndex: drawIndex() }
      return {
        _tag: "AppendEntriesRejected",
        term,
        prevLogIndex: drawIndex(),
        ...conflict,
        round: drawRound()
      }
    }
    case "StaleTermOrTimeoutNow":
      return { _tag: pick(["StaleTerm", "TimeoutNow"]), term }
    case "ReadIndex":
      return { _tag: "ReadIndex", term, requestId }
    case "ReadIndexReply":
      return { _tag: "ReadIndexReply", term, requestId, readIndex: drawIndex() }
    case "InstallSnapshot": {
      const snapshot = {
        id: "outsider-1",
        lastIndex: drawIndex(),
        lastTerm: drawTerm(),
        lastTimestampMillis: 0,
        termStartMillis: 0,
        membership: pick([Membership.none, state.membership])
      }
      const data = new Uint8Array(draw(3))
      return {
        _tag: "InstallSnapshot",
        term,
        snapshot,
        sizeBytes: draw(4),
        offset: pick([0, 1, maxInteger]),
        data
      }
    }
    case "InstallSnapshotReply": {
      const snapshotId = state.snapshot?.id ?? "outsider-1"
      const matchIndex = pick([0 as LogIndex, drawIndex()])
      return { _tag: "InstallSnapshotReply", term, snapshotId, offset: drawIndex(), matchIndex }
    }
  }
}

/** One to three entries of any kind, whose payloads are just zero to two null bytes. */
const drawBlock = (draw: Draw, firstIndex: number, term: Term): LogEntry.EntryBlock => {
  const entries = Array.from({ length: 1 + draw(3) }, () => ({
    kind: LogEntry.EntryKind.literals[draw(LogEntry.EntryKind.literals.length)]!,
    payload: new Uint8Array(draw(3))
  }))
  return LogEntry.encodeBlock(entries, { firstIndex: firstIndex as LogIndex, term, timestampMillis: 0 })
}
