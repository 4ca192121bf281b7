/**
 * Checks Raft's safety properties while a script runs on a `PureCluster`. It runs several invariants of the
 * simulator in `@effect-raft/testing`, and adds checks of disks and reads, which only a script can observe
 * exactly. A violation throws an error that begins with the property's name, and so fails the script.
 *
 * The checks keep their own records of votes, logs, commits and reads, and do not call the Raft rules that
 * they check, so that a bug in a rule cannot hide itself.
 *
 * A log is recorded as an array of its entries' terms, in which the entry at log index `i` is at `i - 1`. In
 * messages, `3@2` is the entry at index 3 of term 2.
 */
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import type * as NodeState from "@effect-raft/core/internal/raft/consensus/NodeState"
import type { Action, Persist } from "@effect-raft/core/internal/raft/consensus/Action"
import type { RoleState } from "@effect-raft/core/internal/raft/consensus/NodeState"
import type { Member, Membership } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import * as Figure3 from "@effect-raft/testing/internal/invariants/Figure3"
import * as LeadershipBounds from "@effect-raft/testing/internal/invariants/LeadershipBounds"
import * as MembershipSafety from "@effect-raft/testing/internal/invariants/MembershipSafety"
import * as Permanence from "@effect-raft/testing/internal/invariants/Permanence"
import type { Envelope, Observer, PureCluster } from "./PureCluster.ts"
import type { SimulatedNode, Turn } from "./SimulatedNode.ts"

class InvariantBroken extends Error {
  constructor(property: string, detail: string) {
    super(`${property}: ${detail}`)
  }
}

export class PureInvariants implements Observer {
  /** The terms of all entries that any node has committed. */
  private readonly committedTerms: Array<number> = []
  /** The candidate for which each node has voted in each term, by "<voter> <term>". */
  private readonly votes = new Map<string, NodeId>()
  /** The terms in each node's log, including compacted entries and writes that are not yet durable. */
  private readonly logs = new Map<NodeId, Array<number>>()
  /**
   * For each node, the ids of its unanswered reads, each with the cluster's commit index when it was
   * requested.
   */
  private readonly waitingReads = new Map<NodeId, Map<number, number>>()
  private readonly simulatorInvariants = [
    Figure3.electionSafety(),
    Figure3.leaderAppendOnly(),
    Figure3.logMatching(),
    Figure3.leaderCompleteness(),
    Permanence.monotonicity(),
    MembershipSafety.membershipSafety(),
    LeadershipBounds.readRounds()
  ]
  /** This is a function because the cluster takes its observers as options, and so is created after them. */
  private readonly cluster: () => PureCluster

  constructor(cluster: () => PureCluster) {
    this.cluster = cluster
  }

  /**
   * Checks a node's handling of one event. One event can append an entry, commit it and confirm a read, so
   * the writes are recorded first, then the commits, and the answers to reads are checked last.
   */
  onTurn = (turn: Turn): void => {
    const { node, before, after, actions, event } = turn
    if (event._tag === "ReadsRequested") {
      for (const id of event.readIds) this.waitingReadsOf(node.id).set(id, this.committedTerms.length)
    }
    for (const action of actions) if (action._tag === "Persist") this.recordWrite(node, after, action)
    for (const action of actions)
      if (action._tag === "RestoreMachine") this.checkSnapshot(node, action.snapshot)
    for (const invariant of this.simulatorInvariants)
      invariant.onTurn?.(node.id, { nowMillis: 0, events: [event], before, after, actions })
    this.checkCommit(before, after)
    for (const action of actions) this.recordAnsweredReads(node.id, action)
    this.checkNoReadIsForgotten(after)
  }

  /** A crash loses the node's unfinished writes and its waiting reads, so their records start afresh. */
  onRestart = (node: SimulatedNode): void => {
    this.logs.set(node.id, node.termsAtStart())
    this.waitingReads.delete(node.id)
    const snapshot = node.snapshots.newest?.meta
    if (snapshot !== undefined) this.checkSnapshot(node, snapshot)
    for (const invariant of this.simulatorInvariants) invariant.onStart?.(node.id, node.state)
  }

  /**
   * Checks that a node votes only once per term, and that a term or a granted vote is on its disk before a
   * peer learns of it. Otherwise the node could crash, forget its promise, and break it after the restart.
   */
  onSend = (envelope: Envelope, sender: SimulatedNode): void => {
    const { from, to, message } = envelope
    const { currentTerm: storedTerm, votedFor: storedVote } = sender.stored.hardState
    if (!makesNoPromise(message) && message.term > storedTerm) {
      fail(
        "Durable before visible",
        `${from} sends a message of term ${message.term}, but its disk has term ${storedTerm}`
      )
    }
    if (message._tag === "RequestVoteReply" && message.granted) {
      this.recordVote(from, message.term, to)
      // If the disk already has a later term, the node can never vote in the message's term again.
      if (storedTerm === message.term && storedVote !== to) {
        fail("Durable before visible", `${from} sends ${to} a vote that is not on its disk`)
      }
    }
    // A candidate votes for itself.
    if (message._tag === "RequestVote") this.recordVote(from, message.term, from)
  }

  /**
   * Applies a write to the record of the node's log, and checks that it fits what the earlier writes have
   * left.
   */
  private recordWrite(
    { id: node, snapshots, storedTerms }: SimulatedNode,
    after: NodeState.NodeState,
    write: Persist
  ): void {
    const log = this.logs.getOrInsertComputed(node, () => [...storedTerms])
    if (write.truncateFrom !== undefined) log.length = Math.min(log.length, write.truncateFrom - 1)
    // A write with a `base` compacts the log: it drops the entries up to and including that one.
    if (write.base !== undefined) {
      if (write.base.index > after.commitIndex)
        fail("Compact what is committed", `${node} drops up to ${write.base.index}`)
      // Replace the dropped part of the record with the terms in the node's snapshot.
      snapshots.fillCompactedTerms(log, write.base)
      if (log[write.base.index - 1] !== write.base.term)
        fail("Log Matching", `${node} begins its log after ${write.base.index}@${write.base.term}`)
    }
    for (const entry of write.blocks.flatMap(LogEntry.entries)) {
      if (entry.index !== log.length + 1)
        fail("Log Matching", `${node} writes ${entry.index} after ${log.length}`)
      log.push(entry.term)
    }
    if (write.lastIndex !== log.length)
      fail("Log Matching", `${node} says its log ends at ${write.lastIndex}`)
  }

  /**
   * Checks that the newest snapshot on a node's disk reaches at least as far as `expected`, and holds only
   * committed entries. A simulated snapshot is the list of the terms of the entries that it covers.
   */
  private checkSnapshot({ id, snapshots }: SimulatedNode, expected: SnapshotMeta): void {
    const terms = snapshots.newest?.terms ?? []
    if (terms.length < expected.lastIndex)
      fail("State Machine Safety", `${id} has no snapshot up to ${expected.lastIndex}`)
    for (const [offset, term] of terms.entries()) {
      if (this.committedTerms[offset] !== term)
        fail("State Machine Safety", `${id} has a snapshot with ${offset + 1}@${term}`)
    }
  }

  /** Records a vote, and checks that the voter has not voted for another candidate in this term. */
  private recordVote(voter: NodeId, term: number, candidate: NodeId): void {
    const key = `${voter} ${term}`
    const firstChoice = this.votes.getOrInsert(key, candidate)
    if (firstChoice !== candidate)
      fail("One vote per term", `${voter} votes for ${firstChoice} and ${candidate} in ${term}`)
  }

  /**
   * Checks that a node keeps its committed entries, and that each entry that it has just committed is the
   * same as the one that other nodes have committed at that index.
   */
  private checkCommit(before: NodeState.NodeState, after: NodeState.NodeState): void {
    if (after.log.lastIndex < after.commitIndex)
      fail("State Machine Safety", `${after.self} removes what is committed`)
    if (after.commitIndex === before.commitIndex) return
    const log = this.logs.get(after.self) ?? []
    if (after.commitIndex > log.length) fail("State Machine Safety", `${after.self} commits past its log`)
    for (let index = before.commitIndex + 1; index <= after.commitIndex; index++) {
      const term = log[index - 1]!
      const committedTerm = this.committedTerms[index - 1]
      if (committedTerm === undefined) this.recordFirstCommit(after, term)
      else if (committedTerm !== term) {
        fail("State Machine Safety", `${after.self} commits ${index}@${term}, another @${committedTerm}`)
      }
    }
  }

  /**
   * Records the next committed entry, which no node has committed before. Checks that it is durable on a
   * majority of each voting set in the membership of the node that commits it.
   */
  private recordFirstCommit(state: NodeState.NodeState, term: number): void {
    const index = this.committedTerms.length + 1
    const holders = this.cluster().nodes.filter((node) => node.durableTermAt(index) === term)
    for (const voters of votingSetsOf(state.membership)) {
      const holderCount = voters.filter((voter) => holders.some(({ id }) => id === voter.id)).length
      const isMajority = holderCount > voters.length / 2
      if (!isMajority) {
        fail("Commit what a quorum holds", `${state.self} commits ${index}@${term} held by ${holderCount}`)
      }
    }
    this.committedTerms.push(term)
  }

  /**
   * If the action confirms or refuses reads, checks that each of them was waiting, and records that it has
   * ended.
   */
  private recordAnsweredReads(node: NodeId, action: Action): void {
    if (action._tag !== "ReadsConfirmed" && action._tag !== "ReadsRefused") return
    for (const id of action.readIds) {
      const commitIndexAtRequest = this.waitingReadsOf(node).get(id)
      if (commitIndexAtRequest === undefined)
        return fail("Every read ends once", `${node} answers ${id}, which does not wait`)
      this.waitingReadsOf(node).delete(id)
      if (action._tag === "ReadsConfirmed") this.checkReadIndex(node, action.readIndex, commitIndexAtRequest)
    }
  }

  /**
   * A read must see everything that was committed before it was requested, and nothing that is uncommitted.
   */
  private checkReadIndex(node: NodeId, readIndex: number, commitIndexAtRequest: number): void {
    if (readIndex < commitIndexAtRequest) {
      fail(
        "Linearizable reads",
        `${node} reads at ${readIndex}, but ${commitIndexAtRequest} was committed before`
      )
    }
    if (readIndex > this.committedTerms.length)
      fail("Linearizable reads", `${node} reads at ${readIndex}, uncommitted`)
  }

  /** Checks that the node's state holds as many reads as the node has neither confirmed nor refused. */
  private checkNoReadIsForgotten({ self, role }: NodeState.NodeState): void {
    const knownCount = localReadIdsOf(role).length
    const waitingCount = this.waitingReadsOf(self).size
    if (knownCount !== waitingCount) {
      fail("Every read ends once", `${self} knows of ${knownCount} reads, ${waitingCount} wait`)
    }
  }

  /** The node's entry in `waitingReads`, which is created on first use. */
  private waitingReadsOf(node: NodeId): Map<number, number> {
    return this.waitingReads.getOrInsertComputed(node, () => new Map())
  }
}

/**
 * The sets of voters that each need a majority. During a joint change, these are the new and the old voters.
 */
const votingSetsOf = (membership: Membership): ReadonlyArray<ReadonlyArray<Member>> =>
  membership._tag === "Joint" ? [membership.voters, membership.outgoing] : [membership.voters]

/**
 * The waiting reads that were requested at this node. A leader also holds those of its followers, which don't
 * count.
 */
const localReadIdsOf = (role: RoleState): ReadonlyArray<number> => {
  switch (role._tag) {
    case "Follower":
      return role.reads.flatMap((read) => read.readIds)
    case "Leader":
      return role.reads.flatMap(({ reader }) => (reader._tag === "Local" ? reader.readIds : []))
    default:
      return []
  }
}

/** These requests promise nothing, so their term need not be on the sender's disk. */
const makesNoPromise = ({ _tag }: RaftMessage): boolean => _tag === "PreVote" || _tag === "ReadIndex"

const fail = (property: string, detail: string): never => {
  throw new InvariantBroken(property, detail)
}
