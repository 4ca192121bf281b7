/**
 * Tracers that compare what simulated nodes do with what their disks would hold after a power failure. A node
 * must not commit an entry, send a vote or an acknowledgement, or become leader before the necessary writes
 * are durable.
 *
 * Without these checks, such a bug would show only if the power happened to fail at just that moment.
 * `SimulatedCluster` attaches them to every node, and fails the run when one of them reports something.
 */
import type { HardState } from "@effect-raft/core/RaftStorage"
import { LogEntry, Membership, type NodeState, RaftLog, type RaftTrace } from "@effect-raft/core/unstable"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { Nodes } from "../cluster/Nodes.ts"
import type { Stores } from "./Stores.ts"

/**
 * Checks the two conditions under which a leader may commit an entry. Calls `onTooEarly` with a description
 * if one of them does not hold.
 *
 * - The entry is of the leader's own term, because "only log entries from the leader's current term are
 *   committed by counting replicas" (paper, section 5.4.2).
 * - It is "stored on a majority of the servers" (section 5.3), which means on their disks. In a joint
 *   membership, that applies to both sets of voters.
 */
export const commitmentTracer =
  (disks: Disks, onTooEarly: (what: string) => void) =>
  (nodeId: NodeId): RaftTrace.RaftTracer => ({
    // This checks each step of the rules rather than a whole turn, which may consist of several steps. A
    // later step may change the membership, and the commit would then be judged by the wrong voters.
    onStep: ({ before, after }) => {
      const { role, currentTerm, commitIndex, log } = after
      if (role._tag !== "Leader" || commitIndex === before.commitIndex) return
      // A node may become leader while it is still installing a snapshot that it has received. The end of the
      // installation then raises its commit index, which is safe, because a snapshot contains only committed
      // entries.
      if (commitIndex === after.snapshot?.lastIndex) return
      const entry = { index: commitIndex, term: RaftLog.termAt(log, commitIndex) }
      const report = (how: string) =>
        onTooEarly(
          `${nodeId} leads term ${currentTerm} and commits index ${commitIndex} of term ${entry.term}${how}`
        )
      if (entry.term !== currentTerm) return report(" by counting")
      for (const voters of Membership.votingSets(after.membership)) {
        let diskCount = 0
        for (const voter of voters) if (disks.holds(voter, entry)) diskCount += 1
        if (diskCount * 2 <= voters.length)
          report(`, which is on ${diskCount} of the disks of its ${voters.length} voters`)
      }
    }
  })

// --- contents of the disks -----------------------------------------------------------------------------

/**
 * Identifies a disk. A fault may replace a node's disk, so the node id alone is ambiguous. With a `storeId`,
 * this means the disk that has that store, even if the node no longer uses it. Without one, it means the disk
 * that the node has now.
 */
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

/** `cluster` is a function, because the tracers that use the result are needed to create the cluster. */
export const makeDisks = (cluster: () => Pick<Nodes, "disk">, stores: Stores): Disks => {
  const peek = (server: Server) => cluster().disk.peek(stores.diskOf(server))
  return {
    hardState: (server) => peek(server).hardState,
    holds: (server, { index, term }) => {
      const { base, blocks } = peek(server)
      if (index <= base.index) return true
      // The search starts at the end, because the entry is usually in the last block.
      const block = blocks.findLast(({ firstIndex }) => firstIndex <= index)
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
    /** The node's state after its latest turn. `onStart` sets it before the node sends anything. */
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

/** If the message confirms something that is not on the sender's disk, returns a description of that. */
const missingFrom = (disks: Disks, { self, state, to, message }: SentMessage): string | undefined => {
  switch (message._tag) {
    case "RequestVote":
      return missingVote(disks, self, { term: message.term, candidate: self })
    case "RequestVoteReply":
      return message.granted ? missingVote(disks, self, { term: message.term, candidate: to }) : undefined
    case "AppendEntriesAccepted":
    case "InstallSnapshotReply": {
      // A reply of an earlier term may have waited for the disk while a new leader truncated the log, so the
      // entry that it acknowledges may rightly be gone.
      if (message.term !== state.currentTerm) return undefined
      // The entries up to the log's base have been compacted, which happens only when a snapshot of them is
      // on the disk.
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

interface Vote {
  readonly term: Term
  readonly candidate: NodeId
}

const missingVote = (disks: Disks, self: NodeId, vote: Vote): string | undefined =>
  mayHaveVoted(disks, { id: self }, vote) ? undefined : `it voted for ${vote.candidate} in term ${vote.term}`

/**
 * Whether the voter's disk has this vote, or a later term. A later term overwrites the vote, but it also
 * keeps the voter from ever voting in the earlier term again.
 */
const mayHaveVoted = (disks: Disks, voter: Server, vote: Vote): boolean => {
  const { currentTerm, votedFor } = disks.hardState(voter)
  return currentTerm > vote.term || (currentTerm === vote.term && votedFor === vote.candidate)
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
        const votes = voters.filter((voter) =>
          mayHaveVoted(disks, voter, { term: currentTerm, candidate: nodeId })
        )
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
