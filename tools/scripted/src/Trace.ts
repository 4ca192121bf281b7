/**
 * Describes in plain English what the nodes of a scripted cluster do, with one line for each message and each
 * important change. These lines are the _trace_, which `Script` puts under each command of a script (see
 * `../scripts/README.md`). For example:
 *
 * ```text
 * n1 is now the leader in term 2
 * n1 -> n2: (term 2) after 2@1 comes 3@2; committed 2
 * ```
 *
 * `3@2` is the entry at index 3 of term 2. The scripts contain their expected traces, so after a change to
 * the wording, rewrite them as `../test/scripts.test.ts` explains.
 */
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import type * as NodeState from "@effect-raft/core/internal/raft/consensus/NodeState"
import * as RaftLog from "@effect-raft/core/internal/raft/consensus/RaftLog"
import type { Action, Persist } from "@effect-raft/core/internal/raft/consensus/Action"
import type { RoleState } from "@effect-raft/core/internal/raft/consensus/NodeState"
import type { SnapshotReceived, SnapshotTaken } from "@effect-raft/core/internal/raft/consensus/Event"
import { votingSets } from "@effect-raft/core/internal/raft/model/Membership"
import type { EntryBlock, LogIndex, SnapshotMeta } from "@effect-raft/core/LogEntry"
import type * as Membership from "@effect-raft/core/Membership"
import type { MembershipRejection } from "@effect-raft/core/Membership"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { Envelope, Observer } from "./PureCluster.ts"
import type { SimulatedNode, Turn } from "./SimulatedNode.ts"

/** Observes a `PureCluster`, and collects the lines of its trace. */
export class Trace implements Observer {
  private lines: Array<string> = []
  /** Whether the script finishes each write by a command. If so, the trace numbers the writes. */
  private readonly hasSlowDisks: boolean

  constructor(options: { readonly hasSlowDisks: boolean }) {
    this.hasSlowDisks = options.hasSlowDisks
  }

  /** Returns the lines that were collected since the last call. */
  take(): ReadonlyArray<string> {
    const { lines } = this
    this.lines = []
    return lines
  }

  note(line: string): void {
    this.lines.push(line)
  }

  /** Notes what a node did in response to one event. */
  onTurn = ({ node, event, before, after, actions }: Turn): void => {
    if (event._tag === "SnapshotTaken" || event._tag === "SnapshotReceived")
      this.note(`${node.id} has ${describeSnapshot(event.snapshot)}${describeOrigin(event)} on disk`)
    if (after.membership !== before.membership)
      this.note(`${node.id} uses the members ${describeMembership(after.membership)}`)
    const roleNow = describeRole(after)
    if (describeRole(before) !== roleNow) this.note(`${node.id} is now ${roleNow}`)
    for (const action of actions) if (!isAboutReads(action)) this.noteAction(node, action)
    if (after.commitIndex > before.commitIndex)
      this.note(`${node.id} commits up to ${describeEntryAt(after, after.commitIndex)}`)
    // A read may depend on entries that this same event has committed, so reads are noted after the commit.
    for (const action of actions) if (isAboutReads(action)) this.noteAction(node, action)
  }

  onSend = ({ from, to, message }: Envelope): void => {
    this.note(`${from} -> ${to}: ${describeMessage(message)}`)
  }

  private noteAction({ id }: SimulatedNode, action: Action): void {
    switch (action._tag) {
      case "Persist":
        return this.note(
          `${id} stores ${describeWrite(action)}${this.hasSlowDisks ? ` (write ${action.writeSeq})` : ""}`
        )
      case "MembershipRefused":
        return this.note(`${id} refuses: ${describeRefusal(action.reason)}`)
      case "MembershipSettled":
        return this.note(`${id} has changed the members to ${describeMembership(action.membership)}`)
      case "ProposalsRefused":
        return this.note(`${id} refuses: ${action.reason}`)
      case "ReadsConfirmed":
        return this.note(
          `${id} may answer read ${action.readIds.join(", ")} once ${action.readIndex} is applied`
        )
      case "ReadsRefused":
        return this.note(`${id} refuses read ${action.readIds.join(", ")}`)
      case "RestoreMachine":
        return this.note(`${id} restores its machine from ${describeSnapshot(action.snapshot)}`)
      default:
        return undefined
    }
  }
}

/**
 * The voters, and after a bar the learners: `n1 n2 n3 | n4`. A joint configuration has two sets of voters,
 * the new one first: `n1 n2 and n3 n4 | n5`.
 */
const describeMembership = (membership: Membership.Membership): string => {
  const voters = votingSets(membership).map((set) => set.map(({ id }) => id).join(" "))
  const learners = membership.learners.map(({ id }) => id).join(" ")
  return `${voters.join(" and ")}${learners === "" ? "" : ` | ${learners}`}`
}

const describeRefusal = (reason: "NotLeader" | MembershipRejection): string =>
  reason === "NotLeader" ? reason : reason._tag

const describeSnapshot = ({ lastIndex, lastTerm }: SnapshotMeta): string =>
  `a snapshot up to ${lastIndex}@${lastTerm}`

const describeOrigin = (event: SnapshotTaken | SnapshotReceived): string =>
  event._tag === "SnapshotReceived" ? ` from ${event.from}` : ""

const isAboutReads = ({ _tag }: Action): boolean => _tag === "ReadsConfirmed" || _tag === "ReadsRefused"

const roleNames: Record<RoleState["_tag"], string> = {
  Follower: "a follower",
  PreCandidate: "a pre-candidate",
  Candidate: "a candidate",
  Leader: "the leader"
}

const describeRole = ({ role, currentTerm }: NodeState.NodeState): string => {
  const name = roleNames[role._tag]
  if (role._tag !== "Follower") return `${name} in term ${currentTerm}`
  const leader = role.leader === null ? "without a leader" : `of ${role.leader}`
  return `${name} ${leader} in term ${currentTerm}`
}

/** The parts of a write, such as `term 2, vote none, then nothing from 3 on, then 3@2 4@2`. */
const describeWrite = ({ hardState, truncateFrom, base, blocks }: Persist): string => {
  const parts: Array<string> = []
  if (hardState !== undefined)
    parts.push(`term ${hardState.currentTerm}, vote ${hardState.votedFor ?? "none"}`)
  if (truncateFrom !== undefined) parts.push(`nothing from ${truncateFrom} on`)
  if (base !== undefined) parts.push(`a log that begins after ${base.index}@${base.term}`)
  if (blocks.length > 0) parts.push(describeEntries(blocks))
  return parts.join(", then ")
}

const describeEntries = (blocks: ReadonlyArray<EntryBlock>): string =>
  blocks
    .flatMap(LogEntry.entries)
    .map((entry) => `${entry.index}@${entry.term}`)
    .join(" ")

/** The entry at `index`, as `3@2`, or as `3@?` if the log does not know its term. */
const describeEntryAt = (state: NodeState.NodeState, index: number): string =>
  `${index}@${RaftLog.termAt(state.log, index as LogIndex) ?? "?"}`

const describeMessage = (message: RaftMessage): string => {
  switch (message._tag) {
    case "PreVote":
      return `would you vote for me in term ${message.term}? My log ends at ${describeLogEnd(message)}`
    case "PreVoteReply":
      return `(term ${message.term}) in term ${message.requestedTerm} I ${message.granted ? "would" : "would not"}`
    case "RequestVote":
      return `(term ${message.term}) vote for me. My log ends at ${describeLogEnd(message)}`
    case "RequestVoteReply":
      return `(term ${message.term}) ${message.granted ? "you have my vote" : "no"}`
    case "AppendEntries":
      return `(term ${message.term}) ${describeAppend(message)}`
    case "CommitNotice":
      return `(term ${message.term}) committed ${message.leaderCommit}`
    case "AppendEntriesAccepted":
      return `(term ${message.term}) our logs match up to ${message.matchIndex}${describeRound(message)}`
    case "AppendEntriesRejected":
      return `(term ${message.term}) no, not after ${message.prevLogIndex}; ${describeConflict(message)}${describeRound(message)}`
    case "ReadIndex":
      return `(term ${message.term}) question ${message.requestId}: where may I read?`
    case "ReadIndexReply":
      return `(term ${message.term}) question ${message.requestId}: read at ${message.readIndex}`
    case "InstallSnapshot": {
      const { offset, data, sizeBytes } = message
      const chunk = `bytes ${offset} to ${offset + data.byteLength} of ${sizeBytes}`
      return `(term ${message.term}) ${describeSnapshot(message.snapshot)}: ${chunk}`
    }
    case "InstallSnapshotReply":
      // A follower reports a `matchIndex` only once it needs no more chunks.
      return message.matchIndex > 0
        ? `(term ${message.term}) our logs match up to ${message.matchIndex}`
        : `(term ${message.term}) I want your snapshot from byte ${message.offset} on`
    case "Note":
      return `(term ${message.term}) ${message.text}`
    case "ApplicationMessage":
      return `(term ${message.term}) ${message.payload.byteLength} bytes for your application`
    case "StaleTerm":
      return `(term ${message.term}) your term is over`
    case "TimeoutNow":
      return `(term ${message.term}) start an election now`
    case "ForwardProposal":
    case "ForwardAbandoned":
    case "ForwardQueued":
    case "ForwardReply":
      return message._tag
  }
}

type MessageOf<Tag extends RaftMessage["_tag"]> = Extract<RaftMessage, { readonly _tag: Tag }>

const describeLogEnd = (message: MessageOf<"PreVote" | "RequestVote">): string =>
  `${message.lastLogIndex}@${message.lastLogTerm}`

const describeAppend = (message: MessageOf<"AppendEntries">): string => {
  const entries = message.blocks.length === 0 ? "nothing new" : describeEntries(message.blocks)
  const previous = `${message.prevLogIndex}@${message.prevLogTerm}`
  return `after ${previous} comes ${entries}; committed ${message.leaderCommit}${describeRound(message)}`
}

/**
 * The hint with which a follower rejects an append. A `conflictTerm` of 0 means that its log is too short.
 */
const describeConflict = ({ conflictTerm, conflictIndex }: MessageOf<"AppendEntriesRejected">): string =>
  conflictTerm === 0
    ? `my log ends before ${conflictIndex}`
    : `I have term ${conflictTerm} from ${conflictIndex} on`

/**
 * A leader numbers its rounds of appends in order to confirm reads, and the replies echo the number. Round 0
 * is left out, so that scripts without reads do not mention rounds.
 */
const describeRound = (message: { readonly round: number }): string =>
  message.round === 0 ? "" : ` (round ${message.round})`

/**
 * The state of a node in one line, with its log as the terms of the entries: `n1: the leader in term 2; log 1
 * 1 2; committed 3`.
 */
export const describeNode = (node: SimulatedNode): string => {
  const { id, state } = node
  if (!node.isUp) return `${id}: down`
  const { base, lastIndex } = state.log
  const terms = Array.from({ length: lastIndex - base.index }, (_, offset) =>
    RaftLog.termAt(state.log, (base.index + offset + 1) as LogIndex)
  )
  const compacted = base.index === 0 ? "" : `after ${base.index}@${base.term}: `
  const log = `${compacted}${terms.length === 0 ? "empty" : terms.join(" ")}`
  return `${id}: ${describeRole(state)}; log ${log}; committed ${state.commitIndex}`
}
