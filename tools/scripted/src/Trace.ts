/**
 * The trace of a script, with one line for each important event, in the words of the paper. `3@2` is the
 * entry at index 3 of term 2.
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

/** Collects lines until they are taken. */
export class Trace implements Observer {
  private lines: Array<string> = []
  private readonly hasSlowDisks: boolean

  constructor(options: { readonly hasSlowDisks: boolean }) {
    this.hasSlowDisks = options.hasSlowDisks
  }

  take(): ReadonlyArray<string> {
    const { lines } = this
    this.lines = []
    return lines
  }

  note(line: string): void {
    this.lines.push(line)
  }

  onTurn = ({ node, event, before, after, actions }: Turn): void => {
    if (event._tag === "SnapshotTaken" || event._tag === "SnapshotReceived")
      this.note(`${node.id} has ${describeSnapshot(event.snapshot)}${origin(event)} on disk`)
    const roleNow = describeRole(after)
    if (after.membership !== before.membership)
      this.note(`${node.id} uses the members ${describeMembership(after.membership)}`)
    if (describeRole(before) !== roleNow) this.note(`${node.id} is now ${roleNow}`)
    for (const action of actions) if (!isAboutReads(action)) this.describe(node, action)
    if (after.commitIndex > before.commitIndex)
      this.note(`${node.id} commits up to ${place(after, after.commitIndex)}`)
    for (const action of actions) if (isAboutReads(action)) this.describe(node, action)
  }

  onSend = ({ from, to, message }: Envelope): void => {
    this.note(`${from} -> ${to}: ${describeMessage(message)}`)
  }

  private describe({ id }: SimulatedNode, action: Action): void {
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

/** `n1 n2 and n3 n4 | n5`: the voters, new ones first where it is joint, then the learners. */
const describeMembership = (membership: Membership.Membership): string => {
  const voters = votingSets(membership).map((set) => set.map(({ id }) => id).join(" "))
  const learners = membership.learners.map(({ id }) => id).join(" ")
  return `${voters.join(" and ")}${learners === "" ? "" : ` | ${learners}`}`
}

const describeRefusal = (reason: "NotLeader" | MembershipRejection): string =>
  reason === "NotLeader" ? reason : reason._tag

const describeSnapshot = ({ lastIndex, lastTerm }: SnapshotMeta): string =>
  `a snapshot up to ${lastIndex}@${lastTerm}`

const origin = (event: SnapshotTaken | SnapshotReceived): string =>
  event._tag === "SnapshotReceived" ? ` from ${event.from}` : ""

/** Reads may use entries that the same event committed, so they come after the commit. */
const isAboutReads = ({ _tag }: Action): boolean => _tag === "ReadsConfirmed" || _tag === "ReadsRefused"

const roleNames: Record<RoleState["_tag"], string> = {
  Follower: "a follower",
  PreCandidate: "a pre-candidate",
  Candidate: "a candidate",
  Leader: "the leader"
}

const describeRole = ({ role, currentTerm }: NodeState.NodeState): string => {
  const leader =
    role._tag !== "Follower" ? "" : role.leader === null ? " without a leader" : ` of ${role.leader}`
  return `${roleNames[role._tag]}${leader} in term ${currentTerm}`
}

const describeWrite = (write: Persist): string =>
  [
    ...(write.hardState === undefined
      ? []
      : [`term ${write.hardState.currentTerm}, vote ${write.hardState.votedFor ?? "none"}`]),
    ...(write.truncateFrom === undefined ? [] : [`nothing from ${write.truncateFrom} on`]),
    ...(write.base === undefined ? [] : [`a log that begins after ${write.base.index}@${write.base.term}`]),
    ...(write.blocks.length === 0 ? [] : [describeEntries(write.blocks)])
  ].join(", then ")

const describeEntries = (blocks: ReadonlyArray<EntryBlock>): string =>
  blocks
    .flatMap(LogEntry.entries)
    .map((entry) => `${entry.index}@${entry.term}`)
    .join(" ")

const place = (state: NodeState.NodeState, at: number): string =>
  `${at}@${RaftLog.termAt(state.log, at as LogIndex) ?? "?"}`

const describeMessage = (message: RaftMessage): string => {
  switch (message._tag) {
    case "PreVote":
      return `would you vote for me in term ${message.term}? My log ends at ${logEnd(message)}`
    case "PreVoteReply":
      return `(term ${message.term}) in term ${message.requestedTerm} I ${message.granted ? "would" : "would not"}`
    case "RequestVote":
      return `(term ${message.term}) vote for me. My log ends at ${logEnd(message)}`
    case "RequestVoteReply":
      return `(term ${message.term}) ${message.granted ? "you have my vote" : "no"}`
    case "AppendEntries":
      return `(term ${message.term}) ${describeAppend(message)}`
    case "CommitNotice":
      return `(term ${message.term}) committed ${message.leaderCommit}`
    case "AppendEntriesAccepted":
      return `(term ${message.term}) our logs match up to ${message.matchIndex}${round(message)}`
    case "AppendEntriesRejected":
      return `(term ${message.term}) no, not after ${message.prevLogIndex}; ${describeConflict(message)}${round(message)}`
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

const logEnd = (message: MessageOf<"PreVote" | "RequestVote">): string =>
  `${message.lastLogIndex}@${message.lastLogTerm}`

const describeAppend = (message: MessageOf<"AppendEntries">): string => {
  const what = message.blocks.length === 0 ? "nothing new" : describeEntries(message.blocks)
  const after = `${message.prevLogIndex}@${message.prevLogTerm}`
  return `after ${after} comes ${what}; committed ${message.leaderCommit}${round(message)}`
}

const describeConflict = ({ conflictTerm, conflictIndex }: MessageOf<"AppendEntriesRejected">): string =>
  conflictTerm === 0
    ? `my log ends before ${conflictIndex}`
    : `I have term ${conflictTerm} from ${conflictIndex} on`

const round = (message: { readonly round: number }): string =>
  message.round === 0 ? "" : ` (round ${message.round})`

/** The state of a node in one line. */
export const describeNode = (node: SimulatedNode): string => {
  const { id, state } = node
  const { base, lastIndex } = state.log
  const terms = Array.from({ length: lastIndex - base.index }, (_, at) =>
    RaftLog.termAt(state.log, (base.index + at + 1) as LogIndex)
  )
  const begins = base.index === 0 ? "" : `after ${base.index}@${base.term}: `
  const log = `${begins}${terms.length === 0 ? "empty" : terms.join(" ")}`
  return node.isUp
    ? `${id}: ${describeRole(state)}; log ${log}; committed ${state.commitIndex}`
    : `${id}: down`
}
