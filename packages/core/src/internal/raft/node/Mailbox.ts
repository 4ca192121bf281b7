/**
 * The actor's mailbox: one Queue for events (messages of peers, timers, completed writes) and callers' requests.
 *
 * Admission is limited in front of the Queue. A message beyond its limit is dropped, as a network might do, and a request
 * beyond its limit is refused. The node's own events are never dropped: only a few arise between two turns. A turn takes
 * everything, so however many requests wait, a heartbeat is handled in the next turn.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import type { PendingProposal } from "../calls/Proposals.ts"
import type { Event, MembershipRequested, TransferRequested } from "../consensus/Event.ts"

/** A call of a client, of an operator, or of the application. */
export type Request =
  | { readonly _tag: "Propose"; readonly proposal: PendingProposal }
  | { readonly _tag: "Read"; readonly readId: number; readonly mayUseLease: boolean }
  | MembershipRequested
  | TransferRequested

export type Mail = Event | Request

export const make = Effect.fnUntraced(function* (config: ResolvedConfig) {
  const queue = yield* Queue.unbounded<Mail>()
  let messages = 0
  let requests = 0
  let lastBatch: ReadonlyArray<Mail> = []
  return {
    /** Adds an event of the node itself. */
    post: (event: Event) => void Queue.offerUnsafe(queue, event),
    /** Adds a message from a peer. Returns `false` if too many wait, and the message is dropped. */
    offerMessage: (event: Event) => ++messages <= config.maxQueuedMessages && Queue.offerUnsafe(queue, event),
    /** Adds a request. Returns `false` if too many wait. */
    offerRequest: (request: Request) =>
      ++requests <= config.maxQueuedRequests && Queue.offerUnsafe(queue, request),
    /** Only the actor takes from this queue: all mail at once, which it then reports to `onTaken`. */
    queue: Queue.asDequeue(queue),
    onTaken: (batch: ReadonlyArray<Mail>) => {
      lastBatch = batch
      messages = 0
      requests = 0
    },
    /** Ends the actor. Returns the mail that it has not taken, and its last batch, which a defect may have cut short. */
    close: (): ReadonlyArray<Mail> => {
      const left = [...lastBatch]
      for (let next = Queue.takeUnsafe(queue); next && Exit.isSuccess(next); next = Queue.takeUnsafe(queue))
        left.push(next.value)
      Queue.shutdownUnsafe(queue)
      return left
    }
  }
})
