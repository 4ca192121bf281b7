/**
 * The mailbox of the actor, which is the one fiber that runs the Raft rules. It is a single Queue for all
 * _mail_: events (messages from peers, timers, completed writes) and callers' requests. In each turn, the
 * actor takes all mail at once, so a heartbeat is handled in the next turn no matter how many requests are
 * waiting. There is only one Queue because Effect has no cheap way to wait on several.
 *
 * The Queue itself is unbounded, because each kind of mail has its own limit, which is enforced before the
 * mail enters:
 *
 * - Excess messages from peers are dropped, as a network might drop them.
 * - Excess requests are refused.
 * - The node's own events have no limit, since only a few occur between two turns.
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

/** Makes an empty mailbox. `stopped` returns why the node has stopped, or `undefined` while it is running. */
export const make = Effect.fnUntraced(function* (config: ResolvedConfig, stopped: () => Stop | undefined) {
  const queue = yield* Queue.unbounded<Mail>()
  // How many messages and requests have been offered since the actor last emptied the queue, including those
  // over the limit.
  let offeredMessages = 0
  let offeredRequests = 0
  /** The mail that the actor took last, which is kept for `close`. */
  let lastBatch: ReadonlyArray<Mail> = []
  return {
    /** Adds one of the node's own events. */
    post: (event: Event): void => {
      Queue.offerUnsafe(queue, event)
    },
    /** Adds a message from a peer. If too many are queued, drops it and returns `false`. */
    offerMessage: (event: Event): boolean => {
      offeredMessages += 1
      if (offeredMessages > config.maxQueuedMessages) return false
      return Queue.offerUnsafe(queue, event)
    },
    /** Adds a request, or returns why it is refused. */
    offerRequest: (request: Request): Overloaded | Stop | undefined => {
      const stop = stopped()
      if (stop !== undefined) return stop
      offeredRequests += 1
      if (offeredRequests <= config.maxQueuedRequests) {
        const isQueued = Queue.offerUnsafe(queue, request)
        if (isQueued) return undefined
      }
      return new Overloaded({ bound: "maxQueuedRequests", limit: config.maxQueuedRequests })
    },
    /**
     * Only the actor reads this queue. It takes all mail in one batch, and reports the batch to `onTaken`.
     */
    queue: Queue.asDequeue(queue),
    /** Called at the start of each turn. The queue is empty again, so the limits start over. */
    onTaken: (batch: ReadonlyArray<Mail>) => {
      lastBatch = batch
      offeredMessages = 0
      offeredRequests = 0
    },
    /**
     * Shuts down the queue, which stops the actor. Returns all mail whose callers may still need an answer:
     * the actor's last batch, whose turn a defect may have cut short, and the mail that it has not taken.
     */
    close: (): ReadonlyArray<Mail> => {
      const remaining = [...lastBatch]
      while (true) {
        const next = Queue.takeUnsafe(queue)
        if (next === undefined || !Exit.isSuccess(next)) break
        remaining.push(next.value)
      }
      Queue.shutdownUnsafe(queue)
      return remaining
    }
  }
})
