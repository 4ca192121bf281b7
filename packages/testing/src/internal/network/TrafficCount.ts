/** Counts messages and bytes by sender and kind, because tests limit both. */
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/unstable"

/** A number of messages and their encoded size. */
export interface Traffic {
  readonly messages: number
  readonly bytes: number
}

/** Selects messages by sender, receiver and kind. Default: all. */
export interface TrafficFilter {
  readonly from?: NodeId
  readonly to?: NodeId
  readonly tag?: RaftMessage.RaftMessage["_tag"]
}

interface Tally {
  messages: number
  bytes: number
}

/** The traffic of one link. */
export class TrafficCount {
  private readonly byTag = new Map<RaftMessage.RaftMessage["_tag"], Tally>()

  add(message: RaftMessage.RaftMessage): void {
    let tally = this.byTag.get(message._tag)
    if (tally === undefined) this.byTag.set(message._tag, (tally = { messages: 0, bytes: 0 }))
    tally.messages += 1
    tally.bytes += raftMessageSize(message)
  }

  /** Adds the counts of one kind, or of all, to a sum. */
  addTo(sum: Tally, only: RaftMessage.RaftMessage["_tag"] | undefined): void {
    for (const [tag, tally] of this.byTag) {
      if (only !== undefined && only !== tag) continue
      sum.messages += tally.messages
      sum.bytes += tally.bytes
    }
  }

  clear(): void {
    this.byTag.clear()
  }
}

// --- sizes ---------------------------------------------------------------------------------------------

/** Length, type and channel of a frame. */
const frameHeaderBytes = 8
/** Each number is encoded as a float64. */
const numberBytes = 8
const lengthBytes = 4

/**
 * The approximate encoded size of `message` with its frame. The binary codec belongs to the TCP transport;
 * this estimate is enough to check that entries are sent about once.
 */
export const raftMessageSize = (message: RaftMessage.RaftMessage): number =>
  frameHeaderBytes + bodyBytes(message)

const bodyBytes = (message: RaftMessage.RaftMessage): number => {
  switch (message._tag) {
    case "AppendEntries":
      return message.blocks.reduce(
        (sum, block) => sum + lengthBytes + block.bytes.byteLength,
        5 * numberBytes
      )
    case "InstallSnapshot":
      return 4 * numberBytes + JSON.stringify(message.snapshot).length + lengthBytes + message.data.byteLength
    case "ApplicationMessage":
      return numberBytes + lengthBytes + message.payload.byteLength
    case "ForwardProposal":
      return 2 * numberBytes + 1 + lengthBytes + message.payload.byteLength
    case "ForwardReply":
      return 2 * numberBytes + outcomeBytes(message.outcome)
    default:
      return (Object.keys(message).length - 1) * numberBytes
  }
}

const outcomeBytes = (outcome: RaftMessage.ForwardOutcome): number =>
  outcome._tag === "Applied"
    ? 2 * numberBytes + lengthBytes + outcome.reply.byteLength
    : lengthBytes + outcome.reason.length
