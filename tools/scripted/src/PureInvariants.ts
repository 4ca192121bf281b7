/**
 * The properties that must hold after every step of a script: those of the simulator, and the requirements
 * for disks and reads, which only a script can observe exactly. The checks do not use the rules that they
 * check.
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
  /** All committed entries, from index 1 on. */
  readonly committed: Array<{ readonly term: number }> = []
  private readonly votes = new Map<string, NodeId>()
  /** The terms in each node's log, recorded from its writes. */
  private readonly logs = new Map<NodeId, Array<number>>()
  /** The waiting reads of each node, with the commit index at the time of their request. */
  private readonly reads = new Map<NodeId, Map<number, number>>()
  private readonly shared = [
    Figure3.electionSafety(),
    Figure3.leaderAppendOnly(),
    Figure3.logMatching(),
    Figure3.leaderCompleteness(),
    Permanence.monotonicity(),
    MembershipSafety.membershipSafety(),
    LeadershipBounds.readRounds()
  ]
  private readonly cluster: () => PureCluster

  constructor(cluster: () => PureCluster) {
    this.cluster = cluster
  }

  onTurn = (turn: Turn): void => {
    const { node, before, after, actions, event } = turn
    if (event._tag === "ReadsRequested") {
      for (const id of event.readIds) this.readsAt(node.id).set(id, this.committed.length)
    }
    for (const action of actions) if (action._tag === "Persist") this.onPersist(node, after, action)
    for (const action of actions) if (action._tag === "RestoreMachine") this.checkSnapshot(node, action)
    for (const invariant of this.shared)
      invariant.onTurn?.(node.id, { nowMillis: 0, events: [event], before, after, actions })
    this.checkCommit(before, after)
    for (const action of actions) this.onAnswer(node.id, action)
    this.checkWaiting(after)
  }

  onRestart = (node: SimulatedNode): void => {
    this.logs.set(node.id, node.termsAtStart())
    this.reads.delete(node.id)
    const snapshot = node.snapshots.newest?.meta
    if (snapshot !== undefined) this.checkSnapshot(node, { snapshot })
    for (const invariant of this.shared) invariant.onStart?.(node.id, node.state)
  }

  onSend = (envelope: Envelope, sender: SimulatedNode): void => {
    const { from, to, message } = envelope
    const { currentTerm, votedFor } = sender.stored.hardState
    if (!makesNoPromise(message) && message.term > currentTerm) {
      broken(
        "Durable before visible",
        `${from} sends a message of term ${message.term}, but its disk has term ${currentTerm}`
      )
    }
    if (message._tag === "RequestVoteReply" && message.granted) {
      this.checkVote(from, message.term, to)
      if (currentTerm === message.term && votedFor !== to) {
        broken("Durable before visible", `${from} sends ${to} a vote that is not on its disk`)
      }
    }
    if (message._tag === "RequestVote") this.checkVote(from, message.term, from)
  }

  /** A write continues the log that the earlier writes have left. */
  private onPersist(
    { id: node, snapshots, storedTerms }: SimulatedNode,
    after: NodeState.NodeState,
    write: Persist
  ): void {
    const log = this.logs.get(node) ?? [...storedTerms]
    this.logs.set(node, log)
    if (write.truncateFrom !== undefined) log.length = Math.min(log.length, write.truncateFrom - 1)
    if (write.base !== undefined) {
      if (write.base.index > after.commitIndex)
        broken("Compact what is committed", `${node} drops up to ${write.base.index}`)
      snapshots.putBefore(log, write.base)
      if (log[write.base.index - 1] !== write.base.term)
        broken("Log Matching", `${node} begins its log after ${write.base.index}@${write.base.term}`)
    }
    for (const entry of write.blocks.flatMap(LogEntry.entries)) {
      if (entry.index !== log.length + 1)
        broken("Log Matching", `${node} writes ${entry.index} after ${log.length}`)
      log.push(entry.term)
    }
    if (write.lastIndex !== log.length)
      broken("Log Matching", `${node} says its log ends at ${write.lastIndex}`)
  }

  /** State Machine Safety: a snapshot on disk contains the committed entries. */
  private checkSnapshot(
    { id, snapshots }: SimulatedNode,
    expected: { readonly snapshot: SnapshotMeta }
  ): void {
    const terms = snapshots.newest?.terms ?? []
    if (terms.length < expected.snapshot.lastIndex)
      broken("State Machine Safety", `${id} has no snapshot up to ${expected.snapshot.lastIndex}`)
    terms.forEach((term, position) => {
      if (this.committed[position]?.term !== term)
        broken("State Machine Safety", `${id} has a snapshot with ${position + 1}@${term}`)
    })
  }

  private checkVote(voter: NodeId, term: number, candidate: NodeId): void {
    const key = `${voter} ${term}`
    const known = this.votes.get(key) ?? candidate
    this.votes.set(key, known)
    if (known !== candidate)
      broken("One vote per term", `${voter} votes for ${known} and ${candidate} in ${term}`)
  }

  /** State Machine Safety; and an entry is durable on a majority before it is committed. */
  private checkCommit(before: NodeState.NodeState, after: NodeState.NodeState): void {
    if (after.log.lastIndex < after.commitIndex)
      broken("State Machine Safety", `${after.self} removes what is committed`)
    if (after.commitIndex === before.commitIndex) return
    const log = this.logs.get(after.self) ?? []
    if (after.commitIndex > log.length) broken("State Machine Safety", `${after.self} commits past its log`)
    for (let position = before.commitIndex; position < after.commitIndex; position++) {
      const term = log[position]!
      const known = this.committed[position]
      if (known === undefined) this.commit(after, term)
      else if (known.term !== term) {
        broken(
          "State Machine Safety",
          `${after.self} commits ${position + 1}@${term}, another @${known.term}`
        )
      }
    }
  }

  private commit(state: NodeState.NodeState, term: number): void {
    const position = this.committed.length
    const holders = this.cluster().nodes.filter((node) => node.durableTermAt(position + 1) === term)
    for (const set of votersOf(state.membership)) {
      const held = set.filter((voter) => holders.some(({ id }) => id === voter.id)).length
      if (held * 2 <= set.length) {
        broken("Commit what a quorum holds", `${state.self} commits ${position + 1}@${term} held by ${held}`)
      }
    }
    this.committed.push({ term })
  }

  private onAnswer(node: NodeId, action: Action): void {
    if (action._tag !== "ReadsConfirmed" && action._tag !== "ReadsRefused") return
    for (const id of action.readIds) {
      const wasCommitted = this.readsAt(node).get(id)
      if (wasCommitted === undefined)
        return broken("Every read ends once", `${node} answers ${id}, which does not wait`)
      this.readsAt(node).delete(id)
      if (action._tag === "ReadsConfirmed") this.checkRead(node, action.readIndex, wasCommitted)
    }
  }

  private checkRead(node: NodeId, readIndex: number, wasCommitted: number): void {
    if (readIndex < wasCommitted) {
      broken("Linearizable reads", `${node} reads at ${readIndex}, but ${wasCommitted} was committed before`)
    }
    if (readIndex > this.committed.length)
      broken("Linearizable reads", `${node} reads at ${readIndex}, uncommitted`)
  }

  /** No read is forgotten: what was neither confirmed nor refused still waits in the role. */
  private checkWaiting({ self, role }: NodeState.NodeState): void {
    const waiting = readsOf(role)
    if (waiting.length !== this.readsAt(self).size) {
      broken(
        "Every read ends once",
        `${self} knows of ${waiting.length} reads, ${this.readsAt(self).size} wait`
      )
    }
  }

  private readsAt(node: NodeId): Map<number, number> {
    const known = this.reads.get(node) ?? new Map<number, number>()
    this.reads.set(node, known)
    return known
  }
}

const votersOf = (membership: Membership): ReadonlyArray<ReadonlyArray<Member>> =>
  membership._tag === "Joint" ? [membership.voters, membership.outgoing] : [membership.voters]

const readsOf = (role: RoleState): ReadonlyArray<number> => {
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

const broken = (property: string, detail: string): never => {
  throw new InvariantBroken(property, detail)
}
