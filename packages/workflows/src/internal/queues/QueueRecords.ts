/**
 * The records of the queues, and the payloads of their commands.
 */
import * as Schema from "effect/Schema"

const Status = Schema.TaggedUnion({
  Pending: {},
  Claimed: { consumer: Schema.String, claim: Schema.Natural, maxAttempts: Schema.Natural },
  Completed: { atMillis: Schema.Finite },
  /** `detail` is what the consumer has reported, or `null` if the consumer has died. */
  Failed: { atMillis: Schema.Finite, detail: Schema.NullOr(Schema.String) }
})

export const QueueElement = Schema.TaggedStruct("QueueElement", {
  queue: Schema.String,
  id: Schema.String,
  /** JSON; empty when the element is completed. */
  element: Schema.String,
  /** Whether the application has chosen the id, which stays reserved when the element is completed. */
  isCustomId: Schema.Boolean,
  attempts: Schema.Natural,
  /** The log's time from which it can be claimed. */
  visibleMillis: Schema.Finite,
  /** The index of the command by which it became pending. */
  index: Schema.Natural,
  status: Status
})
export type QueueElement = typeof QueueElement.Type

/**
 * A process that takes elements of a queue. Its claims last as long as it renews them, so those of a dead
 * process expire.
 */
export const QueueConsumer = Schema.TaggedStruct("QueueConsumer", {
  consumer: Schema.String,
  queue: Schema.String,
  /** The number of its last claim. */
  claim: Schema.Natural,
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Finite
})
export type QueueConsumer = typeof QueueConsumer.Type

export const QueueRecord = Schema.Union([QueueElement, QueueConsumer])
export type QueueRecord = typeof QueueRecord.Type

/** The largest duration, about 30,000 years. */
const Millis = Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 1e15 }))

export const OfferRequest = {
  queue: Schema.String,
  id: Schema.String,
  element: Schema.String,
  isCustomId: Schema.Boolean,
  delayMillis: Millis,
  /** Whether the element replaces a completed or failed one with the same id. */
  untilExecuted: Schema.Boolean,
  /**
   * For a job of a workflow: the primary key of the request with its result. If that exists, the job is not
   * added again.
   */
  resultKey: Schema.optionalKey(Schema.String)
}
export type OfferRequest = Schema.Struct.Type<typeof OfferRequest>

export const ClaimRequest = {
  queue: Schema.String,
  consumer: Schema.String,
  /** Higher than that of the consumer's earlier claims, or the same to repeat one whose answer was lost. */
  claim: Schema.Natural,
  /** The largest number of elements. */
  count: Schema.Natural,
  maxAttempts: Schema.Natural,
  ttlMillis: Millis
}
export type ClaimRequest = Schema.Struct.Type<typeof ClaimRequest>

export const Claimed = Schema.Struct({
  elements: Schema.Array(
    Schema.Struct({ id: Schema.String, element: Schema.String, attempts: Schema.Natural })
  ),
  /** The index of the claim: it has seen all elements that became pending before. */
  index: Schema.Natural,
  /** The time until the next claim can get an element, although nothing else happens; `null` if it cannot. */
  waitMillis: Schema.NullOr(Schema.Finite)
})
export type Claimed = typeof Claimed.Type

/** How the work on an element has ended. */
export const Outcome = Schema.TaggedUnion({
  Completed: {},
  /** The work was interrupted, which does not count as an attempt. */
  Released: {},
  Retry: { delayMillis: Millis },
  Failed: { detail: Schema.String }
})
export type Outcome = typeof Outcome.Type

export const SettleRequest = {
  queue: Schema.String,
  id: Schema.String,
  consumer: Schema.String,
  claim: Schema.Natural,
  outcome: Outcome
}
export type SettleRequest = Schema.Struct.Type<typeof SettleRequest>

export const CleanUpRequest = {
  completedTtlMillis: Millis,
  /** `null` keeps the failed elements. */
  failedTtlMillis: Schema.NullOr(Millis)
}
export type CleanUpRequest = Schema.Struct.Type<typeof CleanUpRequest>

export const FailedElement = Schema.Struct({
  id: Schema.String,
  element: Schema.String,
  attempts: Schema.Natural,
  failedMillis: Schema.Finite,
  detail: Schema.String
})
export type FailedElement = typeof FailedElement.Type
