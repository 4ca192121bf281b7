/**
 * Tracers that compare what simulated nodes do with what their disks would hold after a power failure. A node
 * must not commit an entry, send a vote or an acknowledgement, or become leader before the necessary writes
 * are durable.
 */
import type { HardState } from "@effect-raft/core/RaftStorage"
import { LogEntry, Membership, type NodeState, RaftLog, type RaftTrace } from "@effect-raft/core/unstable"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { Nodes } from "../cluster/Nodes.ts"
import type { Stores } from "./Stores.ts"

/**
 * Checks that a leader commits an entry only if it is "stored on a majority of the servers" (paper, section
 * 5.3), on their disks, and of its own term, because "only log entries from the leader's current term are
 * committed by counting replicas" (section 5.4.2). Calls `onTooEarly` with a description of an entry that is
 * committed too early.
 */
export const commitmentTracer =
  (disks: Disks, onTooEarly: (what: string) => void) =>
  (nodeId: NodeId): RaftTrace.RaftTracer => ({
    // Not for a whole turn, because a later event of the turn may change the membership.
    onStep: ({ before, after }) => {
      const { role, currentTerm, commitIndex, log } = after
      if (role._tag !== "Leader" || commitIndex === before.commitIndex) return
      // The transfer of a snapshot that began before the election can end after it. What a snapshot contains
      // is committed.
      if (commitIndex === after.snapshot?.lastIndex) return
      const entry = { index: commitIndex, term: RaftLog.termAt(log, commitIndex) }
      const report = (how: string) =>
        onTooEarly(
          `${nodeId} leads term ${currentTerm} and commits index ${commitIndex} of term ${entry.term}${how}`
        )
      if (entry.term !== currentTerm) return report(" by counting")
      for (const voters of Membership.votingSets(after.membership)) {
        let holding = 0
        for (const voter of voters) if (disks.holds(voter, entry)) holding += 1
        if (holding * 2 <= voters.length)
          report(`, which is on ${holding} of the disks of its ${voters.length} voters`)
      }
    }
  })

// --- contents of the disks -----------------------------------------------------------------------------

/** A voter with the store that a membership names, or without one, a node with the disk that it has now. */
type Server = Pick<Membership.Voter, "id" | "storeId">

/** What the disks of a simulated cluster would contain after a power failure now. */
export interface Disks {
  readonly hardState: (server: Server) => HardState
  /** Whether the disk has this entry, or a snapshot that covers it. */
  readonly holds: (
    server: Server,
    entry: { readonly index: LogIndex; readonly term: Term | undefined }
  ) => boolean
}

export const of = (cluster: () => Pick<Nodes, "disk">, stores: Stores): Disks => {
  const peek = (server: Server) => cluster().disk.peek(stores.diskOf(server))
  return {
    hardState: (server) => peek(server).hardState,
    holds: (server, { index, term }) => {
      const { base, blocks } = peek(server)
      if (index <= base.index) return true
      // Usually the entry is in the last block.
      let at = blocks.length - 1
      while (at >= 0 && blocks[at]!.firstIndex > index) at -= 1
      const block = blocks[at]
      return (
        block !== undefined && LogEntry.lastIndex(block) >= index && LogEntry.termAt(block, index) === term
      )
    }
  }
}

// --- durability of messages ----------------------------------------------------------------------------

/**
 * Checks that "persistent state is updated on stable storage before responding to RPCs" (paper, figure 2). A
 * vote, for another node or for itself, and an acknowledgement must be on the disk when the node sends them.
 * Calls `onMissing` with a description if one is not.
 */
export const durabilityTracer =
  (disks: Disks, onMissing: (what: string) => void) =>
  (nodeId: NodeId): RaftTrace.RaftTracer => {
    let state: NodeState.NodeState | undefined
    return {
      onStart: (initial) => {
        state = initial
      },
      onTurn: ({ after }) => {
        state = after
      },
      onSend: (to, message) => {
        const missing = missingFrom(disks, { self: nodeId, state: state!, to, message })
        if (missing !== undefined) onMissing(`${nodeId} reports that ${missing} before persisting it`)
      }
    }
  }

interface SentMessage {
  readonly self: NodeId
  readonly state: NodeState.NodeState
  readonly to: NodeId
  readonly message: RaftMessage
}

/** Describes what the message confirms although it is not on the disk. */
const missingFrom = (disks: Disks, { self, state, to, message }: SentMessage): string | undefined => {
  switch (message._tag) {
    case "RequestVote":
      return missingVote(disks, self, { term: message.term, candidate: self })
    case "RequestVoteReply":
      return message.granted ? missingVote(disks, self, { term: message.term, candidate: to }) : undefined
    case "AppendEntriesAccepted":
    case "InstallSnapshotReply": {
      // A reply of an earlier term may have waited for the disk while a new leader truncated the log.
      if (message.term !== state.currentTerm) return undefined
      // The log starts after index 0 only if a snapshot of the entries before is on the disk.
      if (message.matchIndex <= state.log.base.index) return undefined
      const entry = { index: message.matchIndex, term: RaftLog.termAt(state.log, message.matchIndex) }
      return disks.holds({ id: self }, entry)
        ? undefined
        : `it has the entry of term ${entry.term} at ${entry.index}`
    }
    default:
      return undefined
  }
}

const missingVote = (
  disks: Disks,
  self: NodeId,
  vote: { readonly term: Term; readonly candidate: NodeId }
): string | undefined => {
  const { currentTerm, votedFor } = disks.hardState({ id: self })
  const isStored = currentTerm > vote.term || (currentTerm === vote.term && votedFor === vote.candidate)
  return isStored ? undefined : `it voted for ${vote.candidate} in term ${vote.term}`
}

// --- votes ---------------------------------------------------------------------------------------------

/**
 * Checks that "a candidate wins an election if it receives votes from a majority of the servers in the full
 * cluster for the same term" (paper, section 5.2). When a node becomes leader, these votes must be on the
 * voters' disks, unless a voter has since moved to a later term. Calls `onUnelected` with a description
 * otherwise.
 */
export const votesTracer =
  (disks: Disks, onUnelected: (what: string) => void) =>
  (nodeId: NodeId): RaftTrace.RaftTracer => {
    const expectElected = ({ currentTerm, membership }: NodeState.NodeState): void => {
      for (const voters of Membership.votingSets(membership)) {
        const votes = voters.filter((voter) => mayHaveVoted(disks, voter, { currentTerm, candidate: nodeId }))
        if (votes.length * 2 <= voters.length) {
          const count = `${votes.length} of ${voters.length} votes`
          return onUnelected(`${nodeId} leads term ${currentTerm} with ${count}`)
        }
      }
    }
    return {
      onTurn: ({ before, after }) => {
        if (after.role._tag === "Leader" && before.role._tag !== "Leader") expectElected(after)
      }
    }
  }

const mayHaveVoted = (
  disks: Disks,
  voter: Server,
  election: { readonly currentTerm: Term; readonly candidate: NodeId }
): boolean => {
  const { currentTerm, votedFor } = disks.hardState(voter)
  return (
    currentTerm > election.currentTerm ||
    (currentTerm === election.currentTerm && votedFor === election.candidate)
  )
}
