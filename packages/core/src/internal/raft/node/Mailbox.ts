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

export interface Mailbox {
  /** Adds an event of the node itself. */
  readonly post: (event: Event) => void
  /** Adds a message from a peer. Returns `false` if too many wait, and the message is dropped. */
  readonly offerMessage: (event: Event) => boolean
  /** Adds a request. Returns `false` if too many wait. */
  readonly offerRequest: (request: Request) => boolean
  /** Only the actor takes from this queue: all mail at once, which it then reports to `onTaken`. */
  readonly queue: Queue.Dequeue<Mail>
  readonly onTaken: (batch: ReadonlyArray<Mail>) => void
  /** Ends the actor. Returns the mail that it has not taken, and its last batch, which a defect may have cut short. */
  readonly close: () => ReadonlyArray<Mail>
}

export const make = Effect.fnUntraced(function* (config: ResolvedConfig): Effect.fn.Return<Mailbox> {
  const queue = yield* Queue.unbounded<Mail>()
  let messages = 0
  let requests = 0
  let lastBatch: ReadonlyArray<Mail> = []
  return {
    post: (event) => void Queue.offerUnsafe(queue, event),
    offerMessage: (event) => ++messages <= config.maxQueuedMessages && Queue.offerUnsafe(queue, event),
    offerRequest: (request) => ++requests <= config.maxQueuedRequests && Queue.offerUnsafe(queue, request),
    queue,
    onTaken: (batch) => {
      lastBatch = batch
      messages = 0
      requests = 0
    },
    close: () => {
      const left = [...lastBatch]
      for (let next = Queue.takeUnsafe(queue); next && Exit.isSuccess(next); next = Queue.takeUnsafe(queue))
        left.push(next.value)
      Queue.shutdownUnsafe(queue)
      return left
    }
  }
})
