/** Messages in the words of a beginner, and by their names in the Raft paper. */
import type { Flight } from "./recording/Recording.ts"

/** Joins words: `a, b and c`. */
const list = (words: ReadonlyArray<string>): string =>
  words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`

const appended = ({ entries }: Flight): string => {
  if (entries.length === 0) return "I am still here."
  const commands = entries.filter(({ kind }) => kind === "Command")
  if (commands.some(({ text }) => text.includes("@"))) return "Write down these entries."
  if (commands.length > 0) return `Write down ${list(commands.map(({ text }) => text))}.`
  return entries.some(({ kind }) => kind === "Configuration")
    ? "These are the members now."
    : "My term begins."
}

const inWords = (flight: Flight): string => {
  const { message } = flight
  switch (message._tag) {
    case "AppendEntries":
      return appended(flight)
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
    case "Note":
      return "May I stop?"
    case "ApplicationMessage":
      return "Is your state like mine?"
    case "ForwardProposal":
      return "A client wants this written down."
    case "ForwardAbandoned":
    case "ForwardQueued":
      return "My client has given up."
    case "ForwardReply":
      return "Here is the answer for your client."
  }
}

/** Where the paper or the thesis has a different name than the code. */
const paperNames: Partial<Record<Flight["message"]["_tag"], string>> = {
  AppendEntriesAccepted: "AppendEntries reply",
  AppendEntriesRejected: "AppendEntries reply",
  // The paper has no message for this, only the field of the next AppendEntries.
  CommitNotice: "leaderCommit",
  InstallSnapshotReply: "InstallSnapshot reply",
  PreVoteReply: "PreVote reply",
  ReadIndexReply: "ReadIndex reply",
  RequestVoteReply: "RequestVote reply",
  StaleTerm: "reply with a higher term"
}

export interface Line {
  readonly from: string
  readonly to: ReadonlyArray<string>
  readonly name: string
  readonly text: string
  readonly isLost: boolean
}

/** The messages sent since then. The same words to several nodes are one line. */
export const linesOf = (flights: ReadonlyArray<Flight>, fromMillis: number): Array<Line> => {
  const lines = new Map<string, Line>()
  for (const flight of flights) {
    const { from, isLost, message, sentMillis, to } = flight
    if (sentMillis < fromMillis) continue
    const text = inWords(flight)
    const name = paperNames[message._tag] ?? message._tag
    const key = `${sentMillis} ${from} ${text} ${isLost}`
    lines.set(key, { from, to: [...(lines.get(key)?.to ?? []), to], name, text, isLost })
  }
  return Array.from(lines.values())
}
