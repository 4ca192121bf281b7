/**
 * Counts the messages and bytes that are sent over a link of `MemoryNetwork`, by the kind of message. Tests
 * use the counts to check that a cluster sends no more than it needs to.
 *
 * The simulated network passes messages as objects, so their sizes are estimated here. The same estimate
 * decides how long a message takes on a link with limited bandwidth.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/unstable"

/** A number of messages and their encoded size. */
export interface Traffic {
  readonly messages: number
  readonly bytes: number
}

/** Selects messages by sender, receiver and kind. A field that is left out matches all messages. */
export interface TrafficFilter {
  readonly from?: NodeId
  readonly to?: NodeId
  readonly tag?: RaftMessage.RaftMessage["_tag"]
}

/** A `Traffic` that is still being added up. */
interface Tally {
  messages: number
  bytes: number
}

/** The traffic of one link. */
export class TrafficCount {
  private readonly byTag = new Map<RaftMessage.RaftMessage["_tag"], Tally>()

  add(message: RaftMessage.RaftMessage): void {
    let tally = this.byTag.get(message._tag)
    if (tally === undefined) {
      tally = { messages: 0, bytes: 0 }
      this.byTag.set(message._tag, tally)
    }
    tally.messages += 1
    tally.bytes += raftMessageSize(message)
  }

  /**
   * Adds the counts of the messages with `onlyTag` to `sum`, or those of all messages if it is `undefined`.
   */
  addTo(sum: Tally, onlyTag: RaftMessage.RaftMessage["_tag"] | undefined): void {
    for (const [tag, tally] of this.byTag) {
      if (onlyTag !== undefined && onlyTag !== tag) continue
      sum.messages += tally.messages
      sum.bytes += tally.bytes
    }
  }

  clear(): void {
    this.byTag.clear()
  }
}

// --- sizes ---------------------------------------------------------------------------------------------

/** The length, type and channel at the start of a frame. */
const frameHeaderBytes = 8
/** Each number is encoded as a float64. */
const numberBytes = 8
/** The length that precedes a string or an array of bytes. */
const lengthBytes = 4

/**
 * The approximate encoded size of `message` with its frame. The binary codec belongs to the TCP transport;
 * this estimate is enough to check that entries are sent about once.
 */
export const raftMessageSize = (message: RaftMessage.RaftMessage): number =>
  frameHeaderBytes + bodyBytes(message)

/** Only the fields that can be large are measured. The others are estimated as a fixed count of numbers. */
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
      // The remaining messages are small. Each field except `_tag` counts as one number.
      return (Object.keys(message).length - 1) * numberBytes
  }
}

const outcomeBytes = (outcome: RaftMessage.ForwardOutcome): number =>
  outcome._tag === "Applied"
    ? 2 * numberBytes + lengthBytes + outcome.reply.byteLength
    : lengthBytes + outcome.reason.length
