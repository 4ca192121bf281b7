/**
 * The actor's mailbox: a queue of events (messages of peers, timers, completed writes) and one of callers' requests.
 *
 * A turn takes events first, and requests only if it has room for more. Both queues are bounded: a message beyond the
 * limit is dropped, as a network might do, and a request beyond the limit is refused. The node's own events are never
 * dropped: only a few arise between two turns.
 */
import type { RaftConfig } from "../RaftConfig.ts"
import type { PendingProposal } from "../calls/Proposals.ts"
import type { PendingReads } from "../calls/Reads.ts"
import type { Event, MembershipRequested, TransferRequested } from "../consensus/Event.ts"

/** A call of a client, of an operator, or of the node itself (`MachineUpgrade`). */
export type Request =
  | { readonly _tag: "Propose"; readonly proposal: PendingProposal }
  | { readonly _tag: "Read"; readonly readId: number; readonly mayUseLease: boolean }
  | { readonly _tag: "Admin"; readonly event: MembershipRequested | TransferRequested }

/** The events and requests of one turn. The actor adds events to the array. */
export interface Batch {
  readonly events: Array<Event>
  readonly requests: ReadonlyArray<Request>
}

export interface Mailbox {
  /** Adds an event of the node itself. */
  readonly post: (event: Event) => void
  /** Adds a message from a peer. Returns `false` if the queue is full, and the message is dropped. */
  readonly offerMessage: (event: Event) => boolean
  /** Adds a request. Returns `false` if the queue is full. */
  readonly offerRequest: (request: Request) => boolean
  /** Removes and returns the batch for one turn. Only the actor calls this. */
  readonly takeBatch: () => Batch
  /** Whether both queues are empty. */
  readonly isEmpty: () => boolean
  /** Removes the remaining requests after the actor has stopped. */
  readonly drainRequests: () => ReadonlyArray<Request>
}

const none: ReadonlyArray<Request> = []

/** The most bytes of proposals in one turn, and so in one block of the log, except for a single larger one. */
const maxTurnBytes = 8 * 1024 * 1024

const bytesOf = (request: Request): number =>
  request._tag === "Propose" ? request.proposal.payload.byteLength : 0

/** `schedule` is called whenever something was added. */
export const make = (config: RaftConfig, schedule: () => void): Mailbox => {
  let queuedEvents: Array<Event> = []
  let queuedRequests: Array<Request> = []
  /** The messages of peers in `queuedEvents`. */
  let queuedMessages = 0
  let queuedBytes = 0

  const takeAll = (): Batch => {
    const batch = { events: queuedEvents, requests: queuedRequests.length === 0 ? none : queuedRequests }
    queuedEvents = []
    if (queuedRequests.length > 0) queuedRequests = []
    queuedMessages = 0
    queuedBytes = 0
    return batch
  }

  /** How many requests fit into a turn with room for `most`. */
  const countRequests = (most: number): number => {
    let bytes = 0
    const end = queuedRequests.findIndex((request, at) => {
      bytes += bytesOf(request)
      return at === most || (at > 0 && bytes > maxTurnBytes)
    })
    return end < 0 ? queuedRequests.length : end
  }

  const takeSome = (): Batch => {
    const events = queuedEvents.slice(0, config.maxTurnEvents)
    const requests = queuedRequests.slice(0, countRequests(config.maxTurnEvents - events.length))
    for (const event of events) if (event._tag === "Received") queuedMessages -= 1
    for (const request of requests) queuedBytes -= bytesOf(request)
    queuedEvents = queuedEvents.slice(events.length)
    queuedRequests = queuedRequests.slice(requests.length)
    return { events, requests }
  }

  return {
    post: (event) => {
      queuedEvents.push(event)
      schedule()
    },
    offerMessage: (event) => {
      if (queuedMessages >= config.maxQueuedMessages) return false
      queuedMessages += 1
      queuedEvents.push(event)
      schedule()
      return true
    },
    offerRequest: (request) => {
      if (queuedRequests.length >= config.maxQueuedRequests) return false
      queuedRequests.push(request)
      queuedBytes += bytesOf(request)
      schedule()
      return true
    },
    takeBatch: () =>
      queuedEvents.length + queuedRequests.length <= config.maxTurnEvents && queuedBytes <= maxTurnBytes
        ? takeAll()
        : takeSome(),
    isEmpty: () => queuedEvents.length === 0 && queuedRequests.length === 0,
    drainRequests: () => {
      const left = queuedRequests
      queuedRequests = []
      queuedEvents = []
      return left
    }
  }
}

/**
 * The events of one turn. All proposals of a batch become one event. So do its reads, with a separate event for
 * those that may use a lease. They follow the events of
 * peers, timers and the disk.
 */
export interface TurnInput {
  readonly events: Array<Event>
  /** The proposals of the `Proposed` event, in the same order. */
  readonly proposals: ReadonlyArray<PendingProposal>
}

const noProposals: ReadonlyArray<never> = []

/** Converts a batch to events. Calls that were interrupted meanwhile are left out. */
export const turnInputOf = (batch: Batch, reads: PendingReads): TurnInput => {
  const { events } = batch
  if (batch.requests.length === 0) return { events, proposals: noProposals }
  const proposed: Array<PendingProposal> = []
  const readIds: Array<number> = []
  const leaseReadIds: Array<number> = []
  for (const request of batch.requests) {
    if (request._tag === "Read") {
      const ids = request.mayUseLease ? leaseReadIds : readIds
      if (reads.has(request.readId)) ids.push(request.readId)
    } else if (request._tag === "Admin") {
      events.push(request.event)
    } else if (!request.proposal.isAbandoned()) {
      proposed.push(request.proposal)
    }
  }
  if (proposed.length > 0) events.push({ _tag: "Proposed", entries: proposed })
  if (readIds.length > 0) events.push({ _tag: "ReadsRequested", readIds })
  if (leaseReadIds.length > 0) events.push({ _tag: "ReadsRequested", readIds: leaseReadIds, byLease: true })
  return { events, proposals: proposed }
}
