/**
 * Sends the messages that the rules emit. The actor calls it after each turn.
 *
 * Some messages, such as a granted vote or an acknowledgement of entries, promise something that this node
 * must still know after a crash. They are held back here until the write that records the promise is durable
 * (paper, figure 2: "updated on stable storage before responding").
 *
 * Writes are numbered, and become durable in order. A message's `writeSeq` is the number of the write for
 * which it waits, and `durableSeq` is the number of the last durable write.
 */
import type { Action, SendWhenDurable } from "../consensus/Action.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"

export class Outbox {
  private readonly send: (to: NodeId, message: RaftMessage) => void
  /** The messages whose writes are not durable yet, oldest first. */
  private heldBack: Array<SendWhenDurable> = []

  constructor(send: (to: NodeId, message: RaftMessage) => void) {
    this.send = send
  }

  /** Sends a turn's messages, and any that were waiting for writes up to `durableSeq`. */
  release(actions: ReadonlyArray<Action>, durableSeq: number): void {
    for (const action of actions) {
      if (action._tag === "SendNow") this.send(action.to, action.message)
      else if (action._tag === "SendWhenDurable") this.holdBack(action)
    }
    if (this.heldBack.length > 0) this.releaseUpTo(durableSeq)
  }

  private releaseUpTo(durableSeq: number): void {
    const { heldBack } = this
    // Usually all messages wait for the same write. Until it is durable, there is no need to copy the list.
    if (heldBack.every(({ writeSeq }) => writeSeq > durableSeq)) return
    this.heldBack = heldBack.filter(({ writeSeq }) => writeSeq > durableSeq)
    for (const { message, writeSeq, to } of heldBack) {
      if (writeSeq <= durableSeq) this.send(to, message)
    }
  }

  /**
   * Adds a message to `heldBack`. It replaces an earlier message of the same type that goes to the same peer
   * and waits for the same write. While a disk hangs, every heartbeat from the leader produces the same
   * acknowledgements again, so the list would otherwise grow without bound.
   */
  private holdBack(action: SendWhenDurable): void {
    const earlierIndex = this.heldBack.findLastIndex(
      ({ message, writeSeq, to }) =>
        to === action.to && writeSeq === action.writeSeq && message._tag === action.message._tag
    )
    if (earlierIndex >= 0) this.heldBack.splice(earlierIndex, 1)
    this.heldBack.push(action)
  }
}
