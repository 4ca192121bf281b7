/**
 * Describes Raft messages for the panel "What they say", and labels log entries. Each message gets a sentence
 * that a beginner can understand, and its name in the Raft paper. A `Flight` is a recorded message, with its
 * sender, receiver and times.
 */
import { Kind } from "@effect-raft/core/internal/machines/model/EntryKinds"
import type { Entry, Flight } from "./recording/Recording.ts"

/** One line of the panel. */
export interface Line {
  readonly from: string
  readonly to: ReadonlyArray<string>
  /** The name of the kind of message, such as "RequestVote reply". */
  readonly name: string
  /** What the sender says, such as "You have my vote." */
  readonly text: string
  readonly isLost: boolean
}

/**
 * Describes the messages that were sent at or after `fromMillis`, in order. If a node says the same to
 * several nodes at once, those messages share a line, except that the lost ones get a line of their own.
 */
export const linesOf = (flights: ReadonlyArray<Flight>, fromMillis: number): Array<Line> => {
  const lines = new Map<string, Line>()
  for (const flight of flights) {
    const { from, isLost, message, sentMillis, to } = flight
    if (sentMillis < fromMillis) continue
    const text = describeMessage(flight)
    const name = paperNames[message._tag] ?? message._tag
    const key = `${sentMillis} ${from} ${text} ${isLost}`
    const earlierReceivers = lines.get(key)?.to ?? []
    lines.set(key, { from, to: [...earlierReceivers, to], name, text, isLost })
  }
  return Array.from(lines.values())
}

const describeMessage = (flight: Flight): string => {
  const { message } = flight
  switch (message._tag) {
    case "AppendEntries":
      return describeAppendEntries(flight)
    case "AppendEntriesAccepted":
      return "My log is like yours."
    case "AppendEntriesRejected":
      return "That does not fit my log."
    case "CommitNotice":
      return "That is committed."
    case "PreVote":
      return "Would you vote for me?"
    case "PreVoteReply":
      return message.granted ? "I would." : "I would not."
    case "RequestVote":
      return `Vote for me in term ${message.term}.`
    case "RequestVoteReply":
      return message.granted ? "You have my vote." : "No."
    case "InstallSnapshot":
      return message.data.length < message.sizeBytes
        ? "Here is a part of my snapshot."
        : "Here is my snapshot."
    case "InstallSnapshotReply":
      return "I have received that part."
    case "ReadIndex":
      return "Up to which entry may I read?"
    case "ReadIndexReply":
      return `Read up to entry ${message.readIndex}.`
    case "StaleTerm":
      return "Your term is over."
    case "TimeoutNow":
      return "Start an election now."
    // The next two are opaque to Raft. A `Note` belongs to the autopilot, which manages the members.
    case "Note":
      return "May I stop?"
    case "ApplicationMessage":
      return "Is your state like mine?"
    case "ForwardProposal":
      return "A client wants this written down."
    case "ForwardAbandoned":
      return "My client has given up."
    case "ForwardQueued":
      return "I have your client's command."
    case "ForwardReply":
      return "Here is the answer for your client."
  }
}

const describeAppendEntries = ({ entries }: Flight): string => {
  const isHeartbeat = entries.length === 0
  if (isHeartbeat) return "I am still here."
  const commands = entries.filter(({ kind }) => kind === "Command")
  // The entries that a script puts on a disk before it starts have placeholder texts such as `3@2` (index 3,
  // term 2), which would mean nothing to the reader.
  if (commands.some(({ text }) => text.includes("@"))) return "Write down these entries."
  if (commands.length > 0) return `Write down ${joinWithAnd(commands.map(({ text }) => text))}.`
  if (entries.some(({ kind }) => kind === "Configuration")) return "These are the members now."
  // What remains is the empty entry that a new leader appends.
  return "My term begins."
}

/** Joins words as in `a, b and c`. */
export const joinWithAnd = (words: ReadonlyArray<string>): string =>
  words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`

/** The messages that the Raft paper or Ongaro's thesis names differently than the library does. */
const paperNames: Partial<Record<Flight["message"]["_tag"], string>> = {
  AppendEntriesAccepted: "AppendEntries reply",
  AppendEntriesRejected: "AppendEntries reply",
  // The paper has no such message. It sends the commit index in this field of the next AppendEntries.
  CommitNotice: "leaderCommit",
  InstallSnapshotReply: "InstallSnapshot reply",
  PreVoteReply: "PreVote reply",
  ReadIndexReply: "ReadIndex reply",
  RequestVoteReply: "RequestVote reply",
  StaleTerm: "reply with a higher term"
}

/** The text on the square that stands for an entry. The key above the logs explains "·" and "=". */
export const labelOf = ({ kind, term, text }: Entry): string => {
  switch (kind) {
    case "NoOp":
      return "·"
    case "Configuration":
      return "M"
    // A starting node asks for this entry, at which all nodes compare their states.
    case Kind.Check:
      return "="
    default:
      // An entry with a placeholder text such as `3@2` shows its term instead.
      return text.includes("@") ? `${term}` : text.slice(0, 2)
  }
}
