/**
 * The Schemas of the persisted queues: the records that snapshots store, and the payloads and results of the
 * commands in `QueueCommands`. `Queues` implements the rules.
 *
 * An element is _pending_ until a _consumer_, a process that takes elements from its queue, _claims_ it. The
 * claim reserves the element until the consumer _settles_ it with an `Outcome`, or until the consumer's lease
 * expires. The element is then completed, failed, or pending again.
 *
 * Unless a field says otherwise, a point in time is in the _log's time_, the clock of the commands'
 * timestamps.
 */
import * as Schema from "effect/Schema"

const Status = Schema.TaggedUnion({
  Pending: {},
  /**
   * `claim` is the number of the `ClaimRequest` that got the element. `maxAttempts` is that request's limit,
   * which decides whether the element gets another attempt if the consumer's lease expires.
   */
  Claimed: { consumer: Schema.String, claim: Schema.Natural, maxAttempts: Schema.Natural },
  Completed: { atMillis: Schema.Finite },
  /**
   * The element gets no further attempts. `detail` is the failure that the consumer reported. It is `null` if
   * the state machine itself found the attempts used up, usually because the consumer died during the last
   * one.
   */
  Failed: { atMillis: Schema.Finite, detail: Schema.NullOr(Schema.String) }
})

export const QueueElement = Schema.TaggedStruct("QueueElement", {
  queue: Schema.String,
  id: Schema.String,
  /** The application's value, as JSON. It is emptied when the element is completed, to save memory. */
  element: Schema.String,
  /**
   * Whether the application chose the id. If so, the record is kept after completion, so that another offer
   * with that id is recognized as a duplicate.
   */
  isCustomId: Schema.Boolean,
  /**
   * How often the element has been claimed, including the current claim, but not those that were `Released`.
   */
  attempts: Schema.Natural,
  /** The time at which the element is _due_. It can't be claimed earlier. */
  visibleMillis: Schema.Finite,
  /**
   * The log index of the command that last made it pending. This orders elements that are due at the same
   * time.
   */
  index: Schema.Natural,
  status: Status
})
export type QueueElement = typeof QueueElement.Type

/**
 * A consumer and its lease. The one lease covers all of the consumer's claims, so they last as long as the
 * process keeps renewing it, and all end when the process has died.
 */
export const QueueConsumer = Schema.TaggedStruct("QueueConsumer", {
  /** A random id that the process has chosen. */
  consumer: Schema.String,
  queue: Schema.String,
  /** The number of its latest `ClaimRequest`. */
  claim: Schema.Natural,
  /** When the lease was started or last renewed, by `meta.uptimeMillis`, the clock for leases. */
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Finite
})
export type QueueConsumer = typeof QueueConsumer.Type

export const QueueRecord = Schema.Union([QueueElement, QueueConsumer])
export type QueueRecord = typeof QueueRecord.Type

/** A duration. The maximum, about 30,000 years, stands in for an infinite one. */
const Millis = Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 1e15 }))

/** Adds an element to a queue. The first four fields become those of the `QueueElement`. */
export const OfferRequest = {
  queue: Schema.String,
  id: Schema.String,
  element: Schema.String,
  isCustomId: Schema.Boolean,
  /** The time until the element is due. */
  delayMillis: Millis,
  /**
   * Effect's `deduplicate: "untilExecuted"`. Normally, an offer is ignored if the queue has any element with
   * its id. With this flag, it replaces such an element if that has completed or failed.
   */
  untilExecuted: Schema.Boolean,
  /**
   * Set only for a _job_, an element whose result a workflow waits for. It is the primary key of the request
   * that delivers that result to the workflow. If that request exists, the job has already run, and is not
   * added again.
   */
  resultKey: Schema.optionalKey(Schema.String)
}
export type OfferRequest = Schema.Struct.Type<typeof OfferRequest>

/** Asks for the next elements of a queue that are due. */
export const ClaimRequest = {
  queue: Schema.String,
  consumer: Schema.String,
  /**
   * The number of this request, which must be higher than those of the consumer's earlier requests. A
   * consumer that has lost an answer sends the same number again, and then gets the same elements instead of
   * new ones.
   */
  claim: Schema.Natural,
  /** The maximum number of elements to claim. */
  count: Schema.Natural,
  /** An element that has already had this many attempts is marked as failed instead of being claimed. */
  maxAttempts: Schema.Natural,
  /** How long the consumer's lease lasts after each renewal. */
  ttlMillis: Millis
}
export type ClaimRequest = Schema.Struct.Type<typeof ClaimRequest>

/** The answer to a `ClaimRequest`. */
export const Claimed = Schema.Struct({
  elements: Schema.Array(
    Schema.Struct({ id: Schema.String, element: Schema.String, attempts: Schema.Natural })
  ),
  /** The log index of this command. An element that becomes pending later has a higher `index`. */
  index: Schema.Natural,
  /**
   * After how long another request may get an element even if no other command is applied: because an element
   * becomes due, or because a lease expires. It is `null` if the queue has no pending or claimed elements.
   */
  waitMillis: Schema.NullOr(Schema.Finite)
})
export type Claimed = typeof Claimed.Type

/** How a consumer's work on an element has ended. */
export const Outcome = Schema.TaggedUnion({
  Completed: {},
  /**
   * The work was interrupted or never started. The element is pending again, and the attempt does not count.
   */
  Released: {},
  /** The attempt failed. The element is pending again, and is due after the delay. */
  Retry: { delayMillis: Millis },
  /** The attempt failed, and there will be no other. */
  Failed: { detail: Schema.String }
})
export type Outcome = typeof Outcome.Type

/**
 * Ends the claim on an element. It is ignored unless `consumer` and `claim` match the element's current
 * claim.
 */
export const SettleRequest = {
  queue: Schema.String,
  id: Schema.String,
  consumer: Schema.String,
  claim: Schema.Natural,
  outcome: Outcome
}
export type SettleRequest = Schema.Struct.Type<typeof SettleRequest>

/** Deletes the elements that completed or failed at least this long ago. */
export const CleanUpRequest = {
  completedTtlMillis: Millis,
  /** With `null`, failed elements are kept forever. */
  failedTtlMillis: Schema.NullOr(Millis)
}
export type CleanUpRequest = Schema.Struct.Type<typeof CleanUpRequest>

/** An item in the answer of the query `FailedElements`. */
export const FailedElement = Schema.Struct({
  id: Schema.String,
  element: Schema.String,
  attempts: Schema.Natural,
  failedMillis: Schema.Finite,
  detail: Schema.String
})
export type FailedElement = typeof FailedElement.Type
