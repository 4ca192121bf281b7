/**
 * The actor's mailbox: one Queue for events (messages from peers, timers, completed writes) and callers'
 * requests.
 *
 * Limits are enforced before mail enters the Queue. Excess messages are dropped, as a network might drop
 * them, and excess requests are refused. The node's own events are never dropped, since only a few occur
 * between two turns. A turn drains the Queue, so a heartbeat is handled in the next turn no matter how many
 * requests are waiting.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import type { Stop } from "../errors/Reason.ts"
import { Overloaded } from "../errors/Unavailable.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import type { PendingProposal } from "../calls/Proposals.ts"
import type { Event, MembershipRequested, TransferRequested } from "../consensus/Event.ts"

/** A call from a client, an operator or the application. */
export type Request =
  | { readonly _tag: "Propose"; readonly proposal: PendingProposal }
  | { readonly _tag: "Read"; readonly readId: number; readonly mayUseLease: boolean }
  | MembershipRequested
  | TransferRequested

export type Mail = Event | Request

export const make = Effect.fnUntraced(function* (config: ResolvedConfig, stopped: () => Stop | undefined) {
  const queue = yield* Queue.unbounded<Mail>()
  let messages = 0
  let requests = 0
  let lastBatch: ReadonlyArray<Mail> = []
  return {
    /** Adds one of the node's own events. */
    post: (event: Event) => void Queue.offerUnsafe(queue, event),
    /** Adds a message from a peer. If too many are queued, drops it and returns `false`. */
    offerMessage: (event: Event) => ++messages <= config.maxQueuedMessages && Queue.offerUnsafe(queue, event),
    /** Adds a request, or returns why it is refused. */
    offerRequest: (request: Request): Overloaded | Stop | undefined =>
      stopped() ??
      (++requests <= config.maxQueuedRequests && Queue.offerUnsafe(queue, request)
        ? undefined
        : new Overloaded({ bound: "maxQueuedRequests", limit: config.maxQueuedRequests })),
    /**
     * Only the actor reads this queue. It takes all mail in one batch, and reports the batch to `onTaken`.
     */
    queue: Queue.asDequeue(queue),
    onTaken: (batch: ReadonlyArray<Mail>) => {
      lastBatch = batch
      messages = 0
      requests = 0
    },
    /**
     * Stops the actor. Returns the mail that it has not taken, and its last batch, which a defect may have
     * cut short.
     */
    close: (): ReadonlyArray<Mail> => {
      const left = [...lastBatch]
      for (let next = Queue.takeUnsafe(queue); next && Exit.isSuccess(next); next = Queue.takeUnsafe(queue))
        left.push(next.value)
      Queue.shutdownUnsafe(queue)
      return left
    }
  }
})
