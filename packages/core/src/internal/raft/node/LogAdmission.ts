/**
 * Keeps only a short time of work in a leader's log.
 *
 * Every node must apply an entry of the log, whether or not anyone still wants it. If a leader appended all that arrives, a
 * rush would leave it with minutes of work for callers that have left. So the log has a *window*: a number of entries that are
 * not applied yet, computed from what recent entries have cost. Further commands wait in a `ProposalQueue`.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { RaftErrorReason } from "../../../RaftError.ts"
import { describeRush, ProposalQueue, type QueueingNode } from "../calls/ProposalQueue.ts"
import type { PendingProposal } from "../calls/Proposals.ts"
import * as Reasons from "../calls/Reasons.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { Applier } from "./Applier.ts"
import type { Node } from "./Node.ts"
import type { Turn } from "./Turn.ts"

/** Takes a proposal on its way to the log, or returns why it is refused. */
export type Offer = (proposal: PendingProposal) => RaftErrorReason | undefined

/** How much work the log may hold: enough for a round trip between regions, and little compared with a caller's patience. */
const targetMillis = 150

/** One entry can be replicated while another is applied. */
const minEntries = 2

/**
 * The window of a leader that has been idle, and so does not know what the next entries cost. It grows by the number of entries
 * that were applied lately, like TCP's slow start. That also limits the log when the disks or the followers are the bottleneck.
 */
const initialEntries = 128

export const make = Effect.fnUntraced(function* (
  node: Node,
  applier: Applier,
  refuse: QueueingNode["refuse"],
  offerToMailbox: Offer
) {
  const { config, nowMillis, proposals } = node
  const { pace } = applier
  const hasWaiting = yield* Latch.make()
  /** The proposals that were admitted, and that the actor has not appended yet. */
  let inMailbox = 0

  /** Why the log does not advance, unless its entries are simply too many. */
  const describeBlockedLog = (): string | undefined => {
    const { commitIndex, recentWrites } = node.state()
    const writeMillis = Math.round(Math.min(recentWrites.lastMillis, recentWrites.previousMillis))
    if (writeMillis > targetMillis) return `The disk is slow: a write takes ${writeMillis} ms. Check the disk`
    const uncommittedMillis = nowMillis() - (proposals.appendedMillis(commitIndex + 1) ?? nowMillis())
    return commitIndex === applier.appliedIndex() && uncommittedMillis > config.electionTimeoutMillis
      ? `No majority has stored an entry for ${Math.round(uncommittedMillis)} ms. Check the followers and the network`
      : undefined
  }
  const queue = new ProposalQueue(
    { config, nowMillis, refuse },
    () => describeBlockedLog() ?? describeRush(pace.millisPerEntry)
  )

  const hasRoom = ({ log, recentWrites }: NodeState): boolean => {
    const entries = log.lastIndex - applier.appliedIndex() + inMailbox
    // A commit waits for the write in progress, and for its own. The applier should have work meanwhile.
    const workMillis = Math.min(targetMillis + 2 * recentWrites.lastMillis, config.requestTimeoutMillis / 3)
    if (entries >= minEntries && entries * pace.millisPerEntry >= workMillis) return false
    return entries < initialEntries || entries < initialEntries + pace.latelyApplied(nowMillis())
  }

  /** Appends a proposal without a wait. */
  const offerAtOnce: Offer = (proposal) => {
    inMailbox += 1
    return offerToMailbox(proposal)
  }

  /** Appends a command when there is room. On a follower the rules refuse it. */
  const offer: Offer = (proposal) => {
    const state = node.state()
    if (state.role._tag !== "Leader" || (queue.size === 0 && hasRoom(state))) return offerAtOnce(proposal)
    const refusal = queue.add(proposal)
    if (proposal.isRenewal === true) admit()
    hasWaiting.openUnsafe()
    return refusal
  }

  const admit = (): void => {
    while (true) {
      const place = queue.take(hasRoom(node.state()))
      if (place === undefined) return
      const refusal = offerAtOnce(place.call)
      if (refusal !== undefined) refuse([place.call], refusal)
    }
  }

  const admitInTime = (): void => {
    queue.shed()
    admit()
  }

  return {
    queue,
    offer,
    offerAtOnce,
    describeBlockedLog,
    /** The actor has appended or refused all proposals in the mailbox. Call it before any caller is answered. */
    onTaken: (): void => {
      inMailbox = 0
    },
    /** Call it after a turn while commands wait. Refused proposals make room, although nothing is applied. */
    onTurn: ({ after }: Turn): void =>
      after.role._tag === "Leader" ? admitInTime() : queue.refuseAll(Reasons.refusal("NotLeader", after)),
    /** The fiber that admits commands whenever the applier has made room. */
    run: Effect.gen(function* () {
      while (true) {
        if (queue.size === 0) hasWaiting.closeUnsafe()
        yield* hasWaiting.await
        const applied = applier.appliedIndex()
        admitInTime()
        if (queue.size > 0) yield* applier.appliedBeyond(applied)
      }
    })
  }
})
