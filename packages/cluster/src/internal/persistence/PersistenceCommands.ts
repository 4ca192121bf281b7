/**
 * The commands and queries behind Effect's persistence. They are a part of `ClusterMachine`.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import { AdaptiveAnswer } from "./AdaptiveRate.ts"
import * as Circuits from "./Circuits.ts"
import { EntriesFull, NewEntry } from "./PersistedEntries.ts"
import * as Queues from "./QueueRecords.ts"
import { QueuesFull } from "./Queues.ts"
import * as Limits from "./RateLimits.ts"

const Pair = Schema.Tuple([Schema.Finite, Schema.Finite])

const SetRequest = { store: Schema.String, entries: Schema.Array(NewEntry) }
const RemoveRequest = { store: Schema.String, key: Schema.String }
const ClearRequest = { store: Schema.String }
const ValuesRequest = { store: Schema.String, keys: Schema.Array(Schema.String), nowMillis: Schema.Finite }
const RenewRequest = { consumers: Schema.Array(Schema.String) }
const QueueName = { queue: Schema.String }
const CircuitKey = { key: Schema.String }
const ProbeRequest = { key: Schema.String, generation: Schema.Natural }
const CircuitRequest = { key: Schema.String, nowMillis: Schema.Finite }

type Payload<Fields extends Schema.Struct.Fields> = Schema.Struct.Type<Fields>

/** A handler changes the state that it gets, and returns it. */
const done = (state: ClusterState) => ({ state })

/** The same, unless it has refused the command. */
const unless = <E extends object>(state: ClusterState, error: E | undefined) =>
  error === undefined ? { state } : { error }

/** The same, with a reply. */
const answer = <R, E extends object>(
  state: ClusterState,
  result: R,
  Refusal: new (...args: never) => E
): { readonly error: E } | { readonly state: ClusterState; readonly success: Exclude<R, E> } =>
  result instanceof Refusal ? { error: result } : { state, success: result as Exclude<R, E> }

export const commands = {
  // --- RaftPersistence ---
  SetPersisted: {
    payload: SetRequest,
    error: EntriesFull,
    apply: (state: ClusterState, { entries, store }: Payload<typeof SetRequest>, meta: ApplyMeta) =>
      unless(state, state.persistence.entries.set(store, entries, meta))
  },
  RemovePersisted: {
    payload: RemoveRequest,
    apply: (state: ClusterState, { key, store }: Payload<typeof RemoveRequest>) => {
      state.persistence.entries.remove(store, key)
      return done(state)
    }
  },
  ClearPersisted: {
    payload: ClearRequest,
    apply: (state: ClusterState, { store }: Payload<typeof ClearRequest>) => {
      state.persistence.entries.clear(store)
      return done(state)
    }
  },
  // --- RaftPersistedQueue ---
  OfferElement: {
    payload: Queues.OfferRequest,
    error: QueuesFull,
    apply: (state: ClusterState, offer: Queues.OfferRequest, meta: ApplyMeta) =>
      state.messages.withKey(offer.resultKey ?? null) === undefined
        ? unless(state, state.persistence.queues.offer(offer, meta))
        : done(state)
  },
  ClaimElements: {
    payload: Queues.ClaimRequest,
    success: Queues.Claimed,
    apply: (state: ClusterState, claim: Queues.ClaimRequest, meta: ApplyMeta) => ({
      state,
      success: state.persistence.queues.claim(claim, meta)
    })
  },
  SettleElement: {
    payload: Queues.SettleRequest,
    apply: (state: ClusterState, settled: Queues.SettleRequest, meta: ApplyMeta) => {
      state.persistence.queues.settle(settled, meta)
      return done(state)
    }
  },
  /** Keeps the claims of these consumers. */
  RenewConsumers: {
    payload: RenewRequest,
    apply: (state: ClusterState, { consumers }: Payload<typeof RenewRequest>, meta: ApplyMeta) => {
      state.persistence.queues.renew(consumers, meta)
      return done(state)
    }
  },
  CleanUpQueues: {
    payload: Queues.CleanUpRequest,
    apply: (state: ClusterState, request: Queues.CleanUpRequest, meta: ApplyMeta) => {
      state.persistence.queues.cleanUp(request, meta)
      return done(state)
    }
  },
  // --- RaftRateLimiter ---
  TakeFromWindow: {
    payload: Limits.WindowRequest,
    success: Pair,
    error: Limits.RateLimitsFull,
    apply: (state: ClusterState, request: Payload<typeof Limits.WindowRequest>, meta: ApplyMeta) =>
      answer(state, state.persistence.limits.takeFromWindow(request, meta), Limits.RateLimitsFull)
  },
  TakeFromBucket: {
    payload: Limits.BucketRequest,
    success: Pair,
    error: Limits.RateLimitsFull,
    apply: (state: ClusterState, request: Payload<typeof Limits.BucketRequest>, meta: ApplyMeta) =>
      answer(state, state.persistence.limits.takeFromBucket(request, meta), Limits.RateLimitsFull)
  },
  TakeAdaptively: {
    payload: Limits.AdaptiveRequest,
    success: AdaptiveAnswer,
    error: Limits.RateLimitsFull,
    apply: (state: ClusterState, request: Payload<typeof Limits.AdaptiveRequest>, meta: ApplyMeta) =>
      answer(state, state.persistence.limits.takeAdaptively(request, meta), Limits.RateLimitsFull)
  },
  ReportRefusal: {
    payload: Limits.RefusedRequest,
    error: Limits.RateLimitsFull,
    apply: (state: ClusterState, request: Payload<typeof Limits.RefusedRequest>, meta: ApplyMeta) =>
      unless(state, state.persistence.limits.refused(request, meta))
  },
  // --- RaftCircuitBreaker ---
  AdmitCall: {
    payload: CircuitKey,
    success: Circuits.Admission,
    apply: (state: ClusterState, { key }: Payload<typeof CircuitKey>, meta: ApplyMeta) => ({
      state,
      success: state.persistence.circuits.admit(key, meta)
    })
  },
  /** Returns whether the probe still has its place. */
  RenewProbe: {
    payload: ProbeRequest,
    success: Schema.Boolean,
    apply: (state: ClusterState, { generation, key }: Payload<typeof ProbeRequest>, meta: ApplyMeta) => ({
      state,
      success: state.persistence.circuits.renewProbe(key, generation, meta)
    })
  },
  RecordOutcome: {
    payload: Circuits.OutcomeReport,
    success: Schema.NullOr(Circuits.Transition),
    error: Circuits.CircuitsFull,
    apply: (state: ClusterState, report: Circuits.OutcomeReport, meta: ApplyMeta) =>
      answer(state, state.persistence.circuits.record(report, meta), Circuits.CircuitsFull)
  }
}

export const queries = {
  /** The values of the first of these keys, as JSON, in the same order. There is at least one. */
  PersistedValues: {
    payload: ValuesRequest,
    success: Schema.Array(Schema.NullOr(Schema.String)),
    read: (state: ClusterState, { keys, nowMillis, store }: Payload<typeof ValuesRequest>) =>
      state.persistence.entries.get(store, keys, nowMillis)
  },
  /** Changes when an element of the queue becomes pending. */
  QueueRevision: {
    payload: QueueName,
    success: Schema.Natural,
    read: (state: ClusterState, { queue }: Payload<typeof QueueName>) =>
      state.persistence.queues.revision(queue)
  },
  /** The elements that have failed for good, at most 256 KiB of them. */
  FailedElements: {
    payload: QueueName,
    success: Schema.Array(Queues.FailedElement),
    read: (state: ClusterState, { queue }: Payload<typeof QueueName>) =>
      state.persistence.queues.failed(queue)
  },
  Circuit: {
    payload: CircuitRequest,
    success: Circuits.Circuit,
    read: (state: ClusterState, { key, nowMillis }: Payload<typeof CircuitRequest>) =>
      state.persistence.circuits.get(key, nowMillis)
  }
}
