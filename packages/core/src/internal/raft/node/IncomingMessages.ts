/**
 * Handles the messages that the transport delivers to a node, for `Peers`.
 *
 * A message goes into one of two queues. Messages for the rules of Raft go into the actor's _mailbox_. All
 * others, such as forwarded commands, go into the _inbox_, which a fiber of `Raft.ts` reads. If its queue is
 * full, the message is dropped, as a network might drop it. So is a message from a peer that `Handshakes` has
 * not accepted, and an invalid chunk of a snapshot.
 */
import type * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { PeerLost, Received } from "../consensus/Event.ts"
import * as SlowLink from "../consensus/SlowLink.ts"
import type { NodeId } from "../model/NodeId.ts"
import { concernsRules, contactBytes, type InstallSnapshot, type RaftMessage } from "../model/RaftMessage.ts"
import type * as ActionLog from "../peers/ActionLog.ts"
import type { Handshakes } from "../peers/Handshakes.ts"
import type { Node } from "./Node.ts"

interface Options {
  readonly inbox: Queue.Queue<Received | PeerLost>
  readonly handshakes: Pick<Handshakes, "acceptsMessagesFrom">
  readonly actionLog: Effect.Success<ReturnType<typeof ActionLog.make>>
  /** Validates the application's fields in the metadata of a chunk. */
  readonly isPossibleSnapshot: ((chunk: InstallSnapshot) => boolean) | undefined
}

export const make = (node: Node, { actionLog, handshakes, inbox, isPossibleSnapshot }: Options) => {
  const { mailbox, supervisor } = node

  const onMessage = (from: NodeId, message: RaftMessage): void => {
    if (supervisor.stopped() !== undefined) return
    if (!handshakes.acceptsMessagesFrom(from)) {
      const log = actionLog.onNotAccepted(from)
      if (log !== undefined) supervisor.runFork(log)
      return
    }
    if (message._tag === "InstallSnapshot" && isPossibleSnapshot?.(message) === false) {
      const log = actionLog.onDropped({
        _tag: "MessageDropped",
        reason: "Impossible",
        from,
        message: message._tag
      })
      if (log !== undefined) supervisor.runFork(log)
      return
    }
    const event: Received = { _tag: "Received", from, message }
    const isQueued = concernsRules(message) ? mailbox.offerMessage(event) : offerToInbox(event)
    if (!isQueued) actionLog.onQueueFull()
  }

  /**
   * Another `contactBytes` have arrived from a peer. Its heartbeats, or its replies to them, may be waiting
   * behind those bytes, so the rules count the bytes themselves as contact (see `SlowLink`).
   */
  const onReceiving = (peer: NodeId): void => {
    if (handshakes.acceptsMessagesFrom(peer) && SlowLink.needsContact(node.state(), peer, node.nowMillis()))
      mailbox.offerMessage({ _tag: "Receiving", peer })
  }

  /** For each peer, the bytes of forwarded commands and replies that have not counted as contact yet. */
  const uncountedBytes = new Map<NodeId, number>()

  /**
   * Puts a message into the inbox, and returns `false` if that is full. On a slow link, many forwarded
   * commands or replies delay heartbeats just as one long message does. The rules never see them, so their
   * sizes are added up here, and every `contactBytes` count as contact.
   */
  const offerToInbox = (event: Received): boolean => {
    const bytes = (uncountedBytes.get(event.from) ?? 0) + forwardedBytes(event.message)
    uncountedBytes.set(event.from, bytes % contactBytes)
    if (bytes >= contactBytes) onReceiving(event.from)
    return Queue.offerUnsafe(inbox, event)
  }

  return {
    onMessage,
    onReceiving,
    onPeerLost: (peer: NodeId): void => {
      uncountedBytes.delete(peer)
    }
  }
}

/**
 * How many bytes of an inbox message count as contact with its sender: those of a forwarded command, or of
 * the reply to one that was applied. A refusal doesn't count. Otherwise a former leader could keep its
 * followers from ever starting an election, just by refusing their commands.
 */
const forwardedBytes = (message: RaftMessage): number => {
  if (message._tag === "ForwardProposal") return message.payload.byteLength
  if (message._tag === "ForwardReply" && message.outcome._tag === "Applied")
    return message.outcome.reply.byteLength
  return 0
}
