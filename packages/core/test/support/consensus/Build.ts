/**
 * Short constructors for the messages between peers, and for joint memberships, for tests of the consensus
 * rules. They take plain numbers instead of branded ones, and fill in the fields that most tests don't care
 * about. `RaftMessage.ts` explains each field.
 *
 * This module also exports everything from `@effect-raft/scripted/Build`, which constructs logs, snapshots
 * and settings, and it follows the same notation. A `IndexAndTerm` is the index and the term of an entry. A
 * list of entries is written as the list of their terms, so `[1, 1, 2]` has three entries. A node's _store_
 * is its data directory, and `storeIdOf` gives that store's id.
 */
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type * as RaftMessage from "../../../src/internal/raft/model/RaftMessage.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import { blocks, type IndexAndTerm, snapshot, storeIdOf, voter } from "@effect-raft/scripted/Build"

export * from "@effect-raft/scripted/Build"

/** A joint membership: a majority of both sets must agree (paper, section 6). */
export const joint = (options: {
  readonly voters: ReadonlyArray<string>
  readonly outgoing: ReadonlyArray<string>
}): Membership.Membership => ({
  _tag: "Joint",
  voters: options.voters.map(voter),
  outgoing: options.outgoing.map(voter),
  learners: []
})

/** The term of each entry in these blocks, in order. */
export const termsOf = (entryBlocks: ReadonlyArray<LogEntry.EntryBlock>): Array<number> =>
  entryBlocks.flatMap((block) => LogEntry.entries(block).map((entry): number => entry.term))

/** `term` is the term that the sender would begin, and `last` is the last entry of its log. */
export const preVote = (options: {
  readonly term: number
  readonly last: IndexAndTerm
}): RaftMessage.PreVote => ({
  _tag: "PreVote",
  term: options.term as Term,
  wallMillis: 0,
  lastLogIndex: options.last.index as LogIndex,
  lastLogTerm: options.last.term as Term
})

/** `term` is the current term of the replying node, and `requestedTerm` is the term of the `PreVote`. */
export const preVoteReply = (options: {
  readonly term: number
  readonly requestedTerm: number
  readonly granted: boolean
}): RaftMessage.PreVoteReply => ({
  _tag: "PreVoteReply",
  term: options.term as Term,
  requestedTerm: options.requestedTerm as Term,
  granted: options.granted
})

/** `last` is the last entry of the candidate's log. The store id is always that of n1, whoever sends it. */
export const requestVote = (options: {
  readonly term: number
  readonly last: IndexAndTerm
  readonly leadershipTransfer?: boolean
}): RaftMessage.RequestVote => ({
  _tag: "RequestVote",
  term: options.term as Term,
  candidateStoreId: storeIdOf("n1"),
  wallMillis: 0,
  lastLogIndex: options.last.index as LogIndex,
  lastLogTerm: options.last.term as Term,
  leadershipTransfer: options.leadershipTransfer ?? false
})

/**
 * A reply to a vote request. The store ids of both the candidate and the voter are that of n1, the node under
 * test. When that node gets the reply through `Subject.receives`, the voter's is replaced with the sender's.
 */
export const voteReply = (options: {
  readonly term: number
  readonly granted: boolean
}): RaftMessage.RequestVoteReply => ({
  _tag: "RequestVoteReply",
  term: options.term as Term,
  candidateStoreId: storeIdOf("n1"),
  voterStoreId: storeIdOf("n1"),
  granted: options.granted
})

/** Appends entries after the entry `prev`. Without entries, it is a heartbeat. */
export const appendEntries = (options: {
  readonly term: number
  readonly prev: IndexAndTerm
  /** The term of each new entry. The entries are commands. */
  readonly entries?: ReadonlyArray<number>
  /** Encoded entries to send instead of `entries`, for example a configuration. */
  readonly blocks?: ReadonlyArray<LogEntry.EntryBlock>
  /** The leader's commit index. */
  readonly commit?: number
  readonly round?: number
}): RaftMessage.AppendEntries => ({
  _tag: "AppendEntries",
  term: options.term as Term,
  clockSkewSeconds: 0,
  prevLogIndex: options.prev.index as LogIndex,
  prevLogTerm: options.prev.term as Term,
  blocks: options.blocks ?? blocks(options.entries ?? [], options.prev.index + 1),
  leaderCommit: (options.commit ?? 0) as LogIndex,
  round: options.round ?? 0
})

/** Tells a follower that has acknowledged the whole log about a new commit index. */
export const commitNotice = (options: {
  readonly term: number
  readonly commit: number
}): RaftMessage.CommitNotice => ({
  _tag: "CommitNotice",
  term: options.term as Term,
  leaderCommit: options.commit as LogIndex
})

/** A follower's reply to an append: its log is durable and matches the leader's up to the index `match`. */
export const accepted = (options: {
  readonly term: number
  readonly match: number
  /** The last index that the follower has applied. */
  readonly applied?: number
  /** Whether it has so many unapplied entries that it wants no more for now. */
  readonly isFull?: boolean
  readonly round?: number
}): RaftMessage.AppendEntriesAccepted => ({
  _tag: "AppendEntriesAccepted",
  term: options.term as Term,
  wallMillis: 0,
  matchIndex: options.match as LogIndex,
  appliedIndex: (options.applied ?? 0) as LogIndex,
  isFull: options.isFull ?? false,
  round: options.round ?? 0
})

/** A follower's reply to an append whose previous entry it does not have. */
export const rejected = (options: {
  readonly term: number
  /** The `prevLogIndex` of the rejected append. */
  readonly prev: number
  /**
   * The follower's term at `prev`, with the first uncommitted index that has this term. If its log is too
   * short, the term is 0, and the index is the one after its last entry.
   */
  readonly conflict: IndexAndTerm
  readonly round?: number
}): RaftMessage.AppendEntriesRejected => ({
  _tag: "AppendEntriesRejected",
  term: options.term as Term,
  prevLogIndex: options.prev as LogIndex,
  conflictTerm: options.conflict.term as Term,
  conflictIndex: options.conflict.index as LogIndex,
  round: options.round ?? 0
})

/** Rejects a request from an earlier term. `term` is the current term of the rejecting node. */
export const staleTerm = (term: number): RaftMessage.StaleTerm => ({ _tag: "StaleTerm", term: term as Term })

/** A follower asks the leader for the index that it must apply before it answers a linearizable read. */
export const readIndex = (options: {
  readonly term: number
  readonly requestId: number
}): RaftMessage.ReadIndex => ({
  _tag: "ReadIndex",
  term: options.term as Term,
  requestId: options.requestId
})

export const readIndexReply = (options: {
  readonly term: number
  readonly requestId: number
  readonly readIndex: number
}): RaftMessage.ReadIndexReply => ({
  _tag: "ReadIndexReply",
  term: options.term as Term,
  requestId: options.requestId,
  readIndex: options.readIndex as LogIndex
})

/**
 * A chunk of a snapshot that covers the log up to the entry `last`. By default, the snapshot has ten bytes,
 * and the chunk is the first of them.
 */
export const installSnapshot = (options: {
  readonly term: number
  readonly last: IndexAndTerm
  /** The size of the whole snapshot. */
  readonly sizeBytes?: number
  readonly offset?: number
  /** The size of this chunk. */
  readonly bytes?: number
  /** The node that has taken the snapshot, by default n2. Its name is part of the snapshot's id. */
  readonly by?: string
}): RaftMessage.InstallSnapshot => {
  const { sizeBytes = 10, offset = 0 } = options
  return {
    _tag: "InstallSnapshot",
    term: options.term as Term,
    snapshot: snapshot(options.last, { by: options.by ?? "n2" }),
    sizeBytes,
    offset,
    data: new Uint8Array(options.bytes ?? 1)
  }
}

/**
 * A follower's reply to a chunk. `offset` is that of the next byte that it needs. `match` is 0 until it has
 * installed the snapshot, and then the snapshot's last index.
 */
export const installReply = (options: {
  readonly term: number
  readonly snapshotId: string
  readonly offset?: number
  readonly match?: number
}): RaftMessage.InstallSnapshotReply => ({
  _tag: "InstallSnapshotReply",
  term: options.term as Term,
  snapshotId: options.snapshotId,
  offset: options.offset ?? 0,
  matchIndex: (options.match ?? 0) as LogIndex
})
