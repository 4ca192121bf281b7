/**
 * The commands and queries of the persisted queues. `ClusterMachine` includes them in its definition, and
 * `RaftPersistedQueue` calls them. The rules are in `Queues`, and the payloads are explained in
 * `QueueRecords`.
 *
 * A producer _offers_ an element. A _consumer_ (a process that takes elements from a queue) _claims_ it,
 * which reserves it under the consumer's lease. After processing it, the consumer _settles_ the claim with an
 * outcome.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import * as QueueRecords from "./QueueRecords.ts"
import { QueuesFull } from "./Queues.ts"

const RenewRequest = { consumers: Schema.Array(Schema.String) }
const QueueName = { queue: Schema.String }

type Payload<Fields extends Schema.Struct.Fields> = Schema.Struct.Type<Fields>

/**
 * The result of a command without a value. Handlers mutate the state in place, and return the same object.
 */
const done = (state: ClusterState) => ({ state })

const doneOrRefused = <E extends object>(state: ClusterState, error: E | undefined) =>
  error === undefined ? { state } : { error }

export const commands = {
  /** Adds an element to a queue, unless it is a duplicate. */
  OfferElement: {
    payload: QueueRecords.OfferRequest,
    error: QueuesFull,
    apply: (state: ClusterState, offer: QueueRecords.OfferRequest, meta: ApplyMeta) => {
      // A workflow that is replayed offers its jobs again. A completed job is no longer in its queue, so only
      // its stored result shows that it must not run again.
      const hasResult = state.messages.withKey(offer.resultKey ?? null) !== undefined
      if (hasResult) return done(state)
      return doneOrRefused(state, state.queues.offer(offer, meta))
    }
  },
  /** Claims the next elements of a queue for a consumer. It does not wait, so it may return none. */
  ClaimElements: {
    payload: QueueRecords.ClaimRequest,
    success: QueueRecords.Claimed,
    apply: (state: ClusterState, request: QueueRecords.ClaimRequest, meta: ApplyMeta) => ({
      state,
      success: state.queues.claim(request, meta)
    })
  },
  /** Ends the claim on an element, with the outcome of its processing. */
  SettleElement: {
    payload: QueueRecords.SettleRequest,
    apply: (state: ClusterState, request: QueueRecords.SettleRequest, meta: ApplyMeta) => {
      state.queues.settle(request, meta)
      return done(state)
    }
  },
  /** Renews the leases of these consumers, so that they keep their claims. */
  RenewConsumers: {
    payload: RenewRequest,
    renewsLease: true,
    apply: (state: ClusterState, { consumers }: Payload<typeof RenewRequest>, meta: ApplyMeta) => {
      state.queues.renew(consumers, meta)
      return done(state)
    }
  },
  /** Deletes old completed and failed elements from all queues. */
  CleanUpQueues: {
    payload: QueueRecords.CleanUpRequest,
    apply: (state: ClusterState, request: QueueRecords.CleanUpRequest, meta: ApplyMeta) => {
      state.queues.cleanUp(request, meta)
      return done(state)
    }
  }
}

export const queries = {
  /**
   * The log index at which an element of the queue last became pending, or 0 if none is pending or claimed. A
   * consumer that has found too few elements watches this number, to learn when it should claim again.
   */
  QueueRevision: {
    payload: QueueName,
    success: Schema.Natural,
    read: (state: ClusterState, { queue }: Payload<typeof QueueName>) => state.queues.revision(queue)
  },
  /**
   * The queue's elements that have failed and get no further attempts. The list is cut after about 256 KiB.
   */
  FailedElements: {
    payload: QueueName,
    success: Schema.Array(QueueRecords.FailedElement),
    read: (state: ClusterState, { queue }: Payload<typeof QueueName>) => state.queues.failed(queue)
  }
}
