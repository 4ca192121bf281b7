/**
 * Keeps only a short time of work in a leader's log.
 *
 * Every node must apply an entry of the log, whether or not anyone still wants it. If a leader appended all that arrives, a
 * rush would leave it with minutes of work for callers that have left. So the log has a *window*: the work that is not
 * applied yet, estimated from what each kind of command has recently cost. Further commands wait in a `ProposalQueue`.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Reason } from "../errors/Reason.ts"
import { ConcurrencyLimit } from "../calls/ConcurrencyLimit.ts"
import { ProposalQueue, type QueueingNode, toRefusal } from "../calls/ProposalQueue.ts"
import type { PendingProposal } from "../calls/Proposals.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { Applier } from "./Applier.ts"
import { CatchUpRoom } from "./CatchUpRoom.ts"
import type { Node } from "./Node.ts"
import type { Turn } from "./Turn.ts"

/** Takes a proposal on its way to the log, or returns why it is refused. */
export type Offer = (proposal: PendingProposal) => Reason | undefined

/** How much work the log may hold: enough for a round trip between regions, and little compared with a caller's timeout. */
const targetMillis = 150

/** One entry can be replicated while another is applied. */
const minEntries = 2

/** The number of entries is limited too, for when the disks or the followers are the bottleneck. So many always fit. */
const initialEntries = 128

export const make = Effect.fnUntraced(function* (
  node: Node,
  applier: Applier,
  { countRefusals, refuse }: Pick<QueueingNode, "countRefusals" | "refuse">,
  offerToMailbox: Offer
) {
  const { config, nowMillis, proposals } = node
  const limit = new ConcurrencyLimit(nowMillis, initialEntries)
  const catchUp = new CatchUpRoom(nowMillis, config.heartbeatIntervalMillis, (id) =>
    node.supervisor.runFork(
      Effect.logInfo(`This leader runs its handlers at half speed until ${id} has caught up`)
    )
  )
  const hasWaiting = yield* Latch.make()
  /** The proposals that were admitted, and that the actor has not appended yet. */
  const inMailbox = { entries: 0, workMillis: 0 }
  let countedIndex = applier.appliedIndex()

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
  const queue = new ProposalQueue({ config, nowMillis, countRefusals, refuse, describeBlockedLog })

  const hasRoom = ({ log, recentWrites }: NodeState): boolean => {
    const applied = applier.appliedIndex()
    const entries = log.lastIndex - applied + inMailbox.entries
    // A commit waits for the write in progress, and for its own. The applier should have work meanwhile.
    const windowMillis = Math.min(targetMillis + 2 * recentWrites.lastMillis, config.requestTimeoutMillis / 3)
    if (entries >= minEntries && proposals.workMillis + inMailbox.workMillis >= windowMillis) return false
    if (applied > countedIndex) limit.onAnswered(applied - countedIndex)
    countedIndex = applied
    return limit.allows(entries) && !(catchUp.isNeeded && catchUp.isResting())
  }

  /** Appends a proposal without a wait. */
  const offerAtOnce: Offer = (proposal) => {
    if (catchUp.isNeeded) catchUp.onAdmitted(proposal.cost.handlerMillis)
    inMailbox.entries += 1
    proposal.workMillis = proposal.cost.estimateMillis(proposal.payload)
    inMailbox.workMillis += proposal.workMillis
    return offerToMailbox(proposal)
  }

  /** Appends a command when there is room. On a follower the rules refuse it. */
  const offer: Offer = (proposal) => {
    const state = node.state()
    if (state.role._tag !== "Leader" || (queue.size === 0 && hasRoom(state))) return offerAtOnce(proposal)
    const refusal = queue.add(proposal)
    hasWaiting.openUnsafe()
    return refusal
  }

  const admit = (atMillis: number): void => {
    while (queue.size > 0 && hasRoom(node.state())) {
      const proposal = queue.take(atMillis)!
      const refusal = offerAtOnce(proposal)
      if (refusal !== undefined) refuse([proposal], refusal)
    }
  }

  return {
    queue,
    offer,
    offerAtOnce,
    describeBlockedLog,
    /** The actor has appended or refused all proposals in the mailbox. Call it before any caller is answered. */
    onTaken: (): void => {
      inMailbox.entries = inMailbox.workMillis = 0
    },
    /** Call it after a turn while commands wait. Refused proposals make room, although nothing is applied. */
    onTurn: ({ after, nowMillis: atMillis }: Turn): void => {
      if (after.role._tag !== "Leader") return queue.refuseAll(toRefusal("NotLeader", after))
      catchUp.observe(after.role, applier.appliedIndex(), atMillis)
      return admit(atMillis)
    },
    /** The fiber that admits commands whenever the applier has made room. */
    run: Effect.gen(function* () {
      while (true) {
        if (queue.size === 0) hasWaiting.closeUnsafe()
        yield* hasWaiting.await
        const applied = applier.appliedIndex()
        admit(nowMillis())
        if (queue.size > 0) yield* applier.appliedBeyond(applied)
      }
    })
  }
})
