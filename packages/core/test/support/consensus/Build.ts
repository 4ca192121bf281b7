/** Short constructors for messages and joint memberships, in addition to those of the scripts. */
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type * as RaftMessage from "../../../src/internal/raft/model/RaftMessage.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import { blocks, type Place, snapshot, storeOf, voter } from "@effect-raft/scripted/Build"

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

/** The terms of some blocks' entries. */
export const termsOf = (of: ReadonlyArray<LogEntry.EntryBlock>): Array<number> =>
  of.flatMap((block) => LogEntry.entries(block).map((entry): number => entry.term))

export const preVote = (options: { readonly term: number; readonly last: Place }): RaftMessage.PreVote => ({
  _tag: "PreVote",
  term: options.term as Term,
  wallMillis: 0,
  lastLogIndex: options.last.index as LogIndex,
  lastLogTerm: options.last.term as Term
})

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

export const requestVote = (options: {
  readonly term: number
  readonly last: Place
  readonly leadershipTransfer?: boolean
}): RaftMessage.RequestVote => ({
  _tag: "RequestVote",
  term: options.term as Term,
  candidateStoreId: storeOf("n1"),
  wallMillis: 0,
  lastLogIndex: options.last.index as LogIndex,
  lastLogTerm: options.last.term as Term,
  leadershipTransfer: options.leadershipTransfer ?? false
})

/** It names the store of n1 twice. `Subject.receives` puts in that of the sender. */
export const voteReply = (options: {
  readonly term: number
  readonly granted: boolean
}): RaftMessage.RequestVoteReply => ({
  _tag: "RequestVoteReply",
  term: options.term as Term,
  candidateStoreId: storeOf("n1"),
  voterStoreId: storeOf("n1"),
  granted: options.granted
})

/** An append of entries of the given terms after `prev`; without entries it is a heartbeat. */
export const appendEntries = (options: {
  readonly term: number
  readonly prev: Place
  readonly entries?: ReadonlyArray<number>
  /** Instead of `entries`. */
  readonly blocks?: ReadonlyArray<LogEntry.EntryBlock>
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

export const commitNotice = (options: {
  readonly term: number
  readonly commit: number
}): RaftMessage.CommitNotice => ({
  _tag: "CommitNotice",
  term: options.term as Term,
  leaderCommit: options.commit as LogIndex
})

export const accepted = (options: {
  readonly term: number
  readonly match: number
  readonly applied?: number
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

export const rejected = (options: {
  readonly term: number
  readonly prev: number
  readonly conflict: Place
  readonly round?: number
}): RaftMessage.AppendEntriesRejected => ({
  _tag: "AppendEntriesRejected",
  term: options.term as Term,
  prevLogIndex: options.prev as LogIndex,
  conflictTerm: options.conflict.term as Term,
  conflictIndex: options.conflict.index as LogIndex,
  round: options.round ?? 0
})

export const staleTerm = (term: number): RaftMessage.StaleTerm => ({ _tag: "StaleTerm", term: term as Term })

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

/** A chunk of a snapshot that ends at `last`, by default its first byte. */
export const installSnapshot = (options: {
  readonly term: number
  readonly last: Place
  readonly sizeBytes?: number
  readonly offset?: number
  readonly bytes?: number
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
