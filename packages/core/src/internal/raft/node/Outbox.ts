import type { Action, SendWhenDurable } from "../consensus/Action.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"

/**
 * Sends the messages that the rules emit. A message that depends on a write waits here until that write is
 * durable (paper, figure 2: "updated on stable storage before responding").
 */
export class Outbox {
  private readonly send: (to: NodeId, message: RaftMessage) => void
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
    // Usually all held messages wait for the same write.
    if (heldBack.every(({ writeSeq }) => writeSeq > durableSeq)) return
    this.heldBack = heldBack.filter(({ writeSeq }) => writeSeq > durableSeq)
    for (const { message, writeSeq, to } of heldBack) if (writeSeq <= durableSeq) this.send(to, message)
  }

  /**
   * While a disk hangs, every heartbeat repeats the same acknowledgements. Only the latest of each is kept.
   */
  private holdBack(action: SendWhenDurable): void {
    const repeated = this.heldBack.findLastIndex(
      ({ message, writeSeq, to }) =>
        to === action.to && writeSeq === action.writeSeq && message._tag === action.message._tag
    )
    if (repeated >= 0) this.heldBack.splice(repeated, 1)
    this.heldBack.push(action)
  }
}
