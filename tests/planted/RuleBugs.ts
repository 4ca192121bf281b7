/**
 * Planted bugs in the rules of Raft: elections, replication, commitment and reads. Each is a small change in
 * `raft/consensus`, of a kind that someone who implements the Raft paper could make. `Bug.ts` explains the
 * fields.
 *
 * - A node's _durable index_ is the last index of its log that is known to be on its disk.
 * - A follower has _verified_ an entry when it knows that the entry matches the current leader's log.
 * - A _commit notice_ is a message in which a leader sends its commit index without any entries.
 * - A _round_ is a numbered set of heartbeats. The replies to it show that their leader was still in office,
 *   and so confirm the reads that arrived before the round began.
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const ruleBugs: ReadonlyArray<Bug> = [
  // --- terms and votes ----------------------------------------------------------------------------
  {
    name: "a node votes twice in one term",
    seed: 3,
    claim: "each server votes for at most one candidate in a term (paper, 5.2)",
    file: "raft/consensus/Election.ts",
    find: " && isVoteAvailable",
    replace: ""
  },
  {
    name: "a restarted node has forgotten its vote",
    claim: "votedFor is persistent state (paper, figure 2)",
    file: "raft/consensus/NodeState.ts",
    find: "votedFor: options.hardState.votedFor,",
    replace: "votedFor: null,"
  },
  {
    name: "a write to the log records all earlier entries as committed",
    seed: 29,
    claim: "an entry is committed once a majority has it (paper, 5.3)",
    file: "raft/consensus/StableStorage.ts",
    find: "committed: state.commitIndex,",
    replace: "committed: kept.lastIndex,"
  },
  {
    name: "a restarted node treats its whole log as committed",
    seed: 62,
    claim: "an entry is committed once a majority has it (paper, 5.3)",
    file: "raft/consensus/NodeState.ts",
    find: "LogIndex.max(options.snapshot?.lastIndex ?? LogIndex.zero, options.committed)",
    replace: "log.lastIndex"
  },
  {
    name: "stepping down within a term forgets the vote",
    claim: "each server votes for at most one candidate in a term (paper, 5.2)",
    file: "raft/consensus/Election.ts",
    find: "options.term > state.currentTerm ? null : state.votedFor",
    replace: "null"
  },
  {
    name: "the term is not written with the vote",
    claim: "currentTerm is persistent state (paper, figure 2)",
    file: "raft/consensus/StableStorage.ts",
    find: "hardState: { currentTerm, votedFor },",
    replace: "hardState: { currentTerm: votedFor === null ? currentTerm : state.currentTerm, votedFor },"
  },
  {
    name: "a vote is sent before it is on disk",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/consensus/Election.ts",
    find: "StableStorage.sendWhenTermAndVoteAreDurable(decided, from, reply, context.emit)",
    replace: 'context.emit({ _tag: "SendNow", to: from, message: reply })'
  },
  {
    name: "a candidate asks for votes before its own is on disk",
    claim: "a candidate votes for itself, and a vote is persistent (paper, 5.2 and figure 2)",
    file: "raft/consensus/Election.ts",
    find: 'role._tag === "Candidate" && role.votes.has(state.self) && !role.votes.has(peer)',
    replace: 'role._tag === "Candidate" && !role.votes.has(peer)'
  },
  {
    name: "a node votes for a candidate with a shorter log",
    seed: 4,
    claim: "if two logs end in the same term, the longer one is more up-to-date (paper, 5.4.1)",
    file: "raft/consensus/RaftLog.ts",
    find: "(other.lastLogTerm === log.lastTerm && other.lastLogIndex >= log.lastIndex)",
    replace: "other.lastLogTerm === log.lastTerm"
  },
  {
    name: "a node votes for a candidate whose log is longer but ends in an earlier term",
    seed: 1337,
    claim: "the log with the later last term is more up-to-date (paper, 5.4.1)",
    file: "raft/consensus/RaftLog.ts",
    find: "other.lastLogTerm > log.lastTerm ||",
    replace: "other.lastLogTerm > log.lastTerm || other.lastLogIndex > log.lastIndex ||",
    // An isolated leader keeps appending entries that are never committed, so its log becomes the longest.
    aim: Aims.all(Aims.staleLeaders, Aims.busy)
  },
  {
    name: "pre-votes are kept as votes",
    claim: "a pre-vote is not a vote (thesis, 9.6)",
    file: "raft/consensus/Election.ts",
    find: "votes: new Map(),",
    replace:
      'votes: new Map(state.role._tag === "PreCandidate" ? [...state.role.votes].filter(([id]) => id !== state.self) : []),'
  },
  {
    name: "a late pre-vote is counted as a vote",
    seed: 5,
    claim: "a pre-vote is not a vote (thesis, 9.6)",
    file: "raft/consensus/Election.ts",
    find: 'if (role._tag !== "PreCandidate" || message.requestedTerm',
    replace:
      'if (role._tag === "Candidate") return countVote(state, { id: from, storeId: state.stores.get(from)! }, message.granted, context)\n' +
      '  if (role._tag !== "PreCandidate" || message.requestedTerm'
  },
  {
    name: "a stale reply is believed after a term change",
    seed: 39,
    claim: "a reply from an earlier term is ignored (paper, 5.1)",
    file: "raft/consensus/Transition.ts",
    find: "    rejectStale(state, from, message, context.emit)\n    return undefined",
    replace:
      "    rejectStale(state, from, message, context.emit)\n" +
      '    return message._tag === "RequestVoteReply" || message._tag === "AppendEntriesAccepted" ? state : undefined'
  },
  {
    name: "a deposed leader is obeyed",
    seed: 309,
    claim: "a request with a stale term number is rejected (paper, 5.1)",
    file: "raft/consensus/Transition.ts",
    find: "  if (message.term < state.currentTerm) {",
    replace:
      '  if (message._tag === "AppendEntries" && message.term < state.currentTerm && state.role._tag !== "Leader") return state\n' +
      "  if (message.term < state.currentTerm) {"
  },
  {
    name: "half of an even cluster is a majority",
    claim: "two majorities overlap (paper, 5.2 and 5.4.3)",
    file: "raft/consensus/Quorum.ts",
    find: "Math.floor(size / 2) + 1",
    replace: "Math.ceil(size / 2)"
  },

  // --- the log ------------------------------------------------------------------------------------
  {
    name: "entries are acknowledged before they are on disk",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/consensus/LogMatching.ts",
    find: "StableStorage.sendAfter(state, state.durability.lastSeq, to, accepted(verifiedIndex), emit)",
    replace: 'emit({ _tag: "SendNow", to, message: accepted(verifiedIndex) })'
  },
  {
    name: "a leader counts itself before its own disk has the entry",
    seed: 6,
    claim: "an entry is committed once it is stored on a majority (paper, 5.3)",
    file: "raft/consensus/Quorum.ts",
    find: "voter === state.self ? state.durability.durableIndex",
    replace: "voter === state.self ? state.log.lastIndex"
  },
  {
    name: "a stale append cuts the log",
    seed: 4,
    claim: "only entries that conflict are removed (paper, 5.3 and figure 2)",
    file: "raft/consensus/LogMatching.ts",
    find: "if (firstNew === undefined) return state",
    replace:
      "const end = blocks.length === 0 ? state.log.lastIndex : LogEntry.lastIndex(blocks[blocks.length - 1]!)\n" +
      "  if (firstNew === undefined && end < state.log.lastIndex) return StableStorage.appendBlocks(state, [], LogIndex.plus(end, 1), emit)\n" +
      "  if (firstNew === undefined) return state"
  },
  {
    name: "a follower does not compare the term of the previous entry",
    seed: 24,
    claim: "the consistency check compares index and term (paper, 5.3)",
    file: "raft/consensus/LogMatching.ts",
    find: "if (ownTerm === message.prevLogTerm) return undefined",
    replace: "if (ownTerm !== undefined) return undefined"
  },
  {
    name: "a conflicting entry is not removed",
    seed: 16,
    claim: "an existing entry that conflicts is deleted with all that follow it (paper, 5.3)",
    file: "raft/consensus/LogMatching.ts",
    find: "firstNew <= state.log.lastIndex ? firstNew : undefined",
    replace: "undefined"
  },
  {
    name: "the durable index is not lowered when the log is truncated",
    seed: 18,
    claim: "an entry is committed once it is stored on a majority (paper, 5.3)",
    file: "raft/consensus/StableStorage.ts",
    find: "LogIndex.min(state.durability.durableIndex, LogIndex.plus(truncateFrom, -1))",
    replace: "state.durability.durableIndex"
  },
  {
    name: "a finished write raises the durable index although the log was truncated since",
    claim: "an entry is committed once it is stored on a majority (paper, 5.3)",
    file: "raft/consensus/StableStorage.ts",
    find: "event.writeSeq >= durability.truncationSeq",
    replace: "true",
    aim: Aims.all(Aims.failingLeaders, Aims.busy, Aims.slowDisks),
    seed: 111
  },

  // --- commitment ---------------------------------------------------------------------------------
  {
    name: "an entry of an old term is committed by counting",
    seed: 4,
    claim:
      "only entries of the leader's own term are committed by counting replicas (paper, 5.4.2 and figure 8)",
    file: "raft/consensus/Quorum.ts",
    find: "if (RaftLog.termAt(state.log, quorumIndex) !== state.currentTerm) return state",
    replace: ""
  },
  {
    name: "a follower commits entries that it has not verified",
    seed: 52,
    claim: "commitIndex = min(leaderCommit, index of last new entry) (paper, figure 2)",
    file: "raft/consensus/Quorum.ts",
    find: "LogIndex.min(leaderCommit, verifiedIndex)",
    replace: "LogIndex.min(leaderCommit, state.log.lastIndex)"
  },
  {
    name: "a commit notice makes a follower commit entries that it has not verified",
    test: "core/test/raft/consensus/log-matching",
    claim: "commitIndex = min(leaderCommit, index of last new entry) (paper, figure 2)",
    file: "raft/consensus/LogMatching.ts",
    find: "Quorum.followLeaderCommit(following, message.leaderCommit, following.role.verifiedIndex)",
    replace: "Quorum.followLeaderCommit(following, message.leaderCommit, following.log.lastIndex)",
    unseen:
      "a leader sends commit notices to peers that have acknowledged all its entries, so their logs are already verified"
  },
  {
    name: "a new leader assumes that all peers have its log",
    seed: 2,
    claim: "matchIndex is initialized to 0 (paper, figure 2)",
    file: "raft/consensus/Progress.ts",
    find: "matchIndex: LogIndex.zero,\n  nextIndex: options.nextIndex,",
    replace: "matchIndex: LogIndex.plus(options.nextIndex, -1),\n  nextIndex: options.nextIndex,"
  },
  {
    name: "a leader does not lower nextIndex after a rejection",
    seed: 2,
    claim: "after a rejection the leader decrements nextIndex and retries (paper, 5.3)",
    file: "raft/consensus/Progress.ts",
    find: "nextIndex: LogIndex.max(nextIndex, LogIndex.plus(progress.matchIndex, 1)),",
    replace: "nextIndex: progress.nextIndex,"
  },
  {
    name: "a new leader appends no no-op",
    seed: 2,
    claim: "each leader commits a blank no-op entry at the start of its term (paper, 8)",
    file: "raft/consensus/Replication.ts",
    find: 'return appendToLog(leading, [{ kind: "NoOp", payload: new Uint8Array(0) }], context)',
    replace: "return leading"
  },
  {
    name: "the timestamps of entries go back with the leader's clock",
    seed: 23,
    claim: "the timestamps of entries never decrease (docs/ARCHITECTURE.md)",
    file: "raft/consensus/Timestamps.ts",
    find: "RaftLog.lastTimestampMillis(state.log),",
    replace: "0,"
  },

  // --- reads --------------------------------------------------------------------------------------
  {
    name: "a leader reads without asking a quorum",
    seed: 7,
    claim: "a leader exchanges heartbeats with a majority before it answers a read (paper, 8)",
    file: "raft/consensus/ReadIndex.ts",
    find: "read.round !== undefined && read.round <= roundConfirmedByQuorum(state, role, askerOf(read))",
    replace: "read.round !== undefined",
    aim: Aims.all(Aims.staleLeaders, Aims.busy)
  },
  {
    name: "a read is confirmed by an older round",
    seed: 24,
    claim: "a read is confirmed by a round of heartbeats that began after the read arrived (thesis, 6.4)",
    file: "raft/consensus/ReadIndex.ts",
    find: "read.round <= roundConfirmedByQuorum(state, role, askerOf(read))",
    replace: "read.round - 1 <= roundConfirmedByQuorum(state, role, askerOf(read))",
    aim: Aims.all(Aims.stalledLeaders, Aims.busy)
  },
  {
    name: "a follower's read request confirms the reads of others",
    seed: 24,
    claim:
      "a follower's request confirms only its own reads, because it may have been sent before the others arrived (consensus/ReadIndex.ts)",
    file: "raft/consensus/ReadIndex.ts",
    find: "read.round <= roundConfirmedByQuorum(state, role, askerOf(read))",
    replace:
      "read.round <= roundConfirmedByQuorum(state, role, role.reads.map(askerOf).find((asker) => asker !== undefined))",
    aim: Aims.all(Aims.stalledLeaders, Aims.busy)
  },
  {
    name: "a new leader reads before its first commit",
    seed: 234,
    claim:
      "a new leader does not know which entries are committed until it has committed one of its own term (paper, 8)",
    file: "raft/consensus/ReadIndex.ts",
    find: "state.commitIndex < role.termStartIndex || ",
    replace: ""
  },
  {
    name: "an append from an old term gets a rejection that can confirm a round of the new term",
    test: "core/test/raft/consensus/read-index",
    claim: "a leader must check whether it has been deposed before it answers a read (paper, 8)",
    file: "raft/consensus/Transition.ts",
    find: '{ _tag: "StaleTerm", term: state.currentTerm } as const',
    replace:
      '_tag === "AppendEntries"\n' +
      '    ? { _tag: "AppendEntriesRejected" as const, term: state.currentTerm, prevLogIndex: message.prevLogIndex, round: message.round, conflictTerm: message.prevLogTerm, conflictIndex: message.prevLogIndex }\n' +
      '    : { _tag: "StaleTerm" as const, term: state.currentTerm }',
    unseen: "the leader drops a reply to a round that it has not begun yet, which hides the bug"
  },
  {
    name: "a follower reads its own state without asking the leader",
    seed: 7,
    claim: "read-only operations return no stale data (paper, 8)",
    file: "raft/consensus/ReadIndex.ts",
    find: "  const request: ReadRequest = { requestId",
    replace:
      '  if (role.leader !== null) {\n    context.emit({ _tag: "ReadsConfirmed", readIds, readIndex: state.commitIndex })\n    return state\n  }\n' +
      "  const request: ReadRequest = { requestId"
  },
  {
    name: "reads are forgotten when the leader steps down",
    test: "core/test/raft/consensus/read-index",
    claim: "every call ends (AGENTS.md, rules)",
    file: "raft/consensus/ReadIndex.ts",
    find: 'if (readIds.length > 0) emit({ _tag: "ReadsRefused", readIds })',
    replace: "",
    unseen: "a forgotten read still ends with its timeout, as other reads do under faults"
  }
]
