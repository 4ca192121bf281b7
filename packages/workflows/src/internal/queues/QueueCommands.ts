/**
 * The commands and queries behind `RaftPersistedQueue`. They are a part of `ClusterMachine`.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import * as Queues from "./QueueRecords.ts"
import { QueuesFull } from "./Queues.ts"

const RenewRequest = { consumers: Schema.Array(Schema.String) }
const QueueName = { queue: Schema.String }

type Payload<Fields extends Schema.Struct.Fields> = Schema.Struct.Type<Fields>

/** A handler changes the state that it gets, and returns it. */
const done = (state: ClusterState) => ({ state })

/**
 * The result of a handler that may refuse its command: the error if there is one, or else the changed state.
 */
const doneOrRefused = <E extends object>(state: ClusterState, error: E | undefined) =>
  error === undefined ? { state } : { error }

export const commands = {
  OfferElement: {
    payload: Queues.OfferRequest,
    error: QueuesFull,
    apply: (state: ClusterState, offer: Queues.OfferRequest, meta: ApplyMeta) =>
      state.messages.withKey(offer.resultKey ?? null) === undefined
        ? doneOrRefused(state, state.queues.offer(offer, meta))
        : done(state)
  },
  ClaimElements: {
    payload: Queues.ClaimRequest,
    success: Queues.Claimed,
    apply: (state: ClusterState, claim: Queues.ClaimRequest, meta: ApplyMeta) => ({
      state,
      success: state.queues.claim(claim, meta)
    })
  },
  SettleElement: {
    payload: Queues.SettleRequest,
    apply: (state: ClusterState, settled: Queues.SettleRequest, meta: ApplyMeta) => {
      state.queues.settle(settled, meta)
      return done(state)
    }
  },
  /** Keeps the claims of these consumers. */
  RenewConsumers: {
    payload: RenewRequest,
    renewsLease: true,
    apply: (state: ClusterState, { consumers }: Payload<typeof RenewRequest>, meta: ApplyMeta) => {
      state.queues.renew(consumers, meta)
      return done(state)
    }
  },
  CleanUpQueues: {
    payload: Queues.CleanUpRequest,
    apply: (state: ClusterState, request: Queues.CleanUpRequest, meta: ApplyMeta) => {
      state.queues.cleanUp(request, meta)
      return done(state)
    }
  }
}

export const queries = {
  /** Changes when an element of the queue becomes pending. */
  QueueRevision: {
    payload: QueueName,
    success: Schema.Natural,
    read: (state: ClusterState, { queue }: Payload<typeof QueueName>) => state.queues.revision(queue)
  },
  /** The elements that have failed for good, at most 256 KiB of them. */
  FailedElements: {
    payload: QueueName,
    success: Schema.Array(Queues.FailedElement),
    read: (state: ClusterState, { queue }: Payload<typeof QueueName>) => state.queues.failed(queue)
  }
}
