/**
 * The Schemas of the error responses of the key-value store's HTTP API. `KvApi` and `RangeApi` declare them,
 * and `Failures` builds the responses.
 *
 * Each is a JSON object with the error's name in `error`, and a sentence in `message`. Those about access and
 * availability also have `outcome`, which says whether a failed write may have taken effect: `none` or
 * `unknown`.
 */

import {
  apiError,
  type BadRequest,
  type Denial,
  Forbidden,
  OutcomeUnknown,
  Unavailable
} from "@effect-raft/node/NodeHttp"
import * as Schema from "effect/Schema"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import { Revision } from "../store/Entry.ts"
import { LeaseId } from "../store/LeaseId.ts"

export { BadRequest, Forbidden, RefuseBadRequests, Unavailable } from "@effect-raft/node/NodeHttp"

export const NotFound = apiError(404, "NotFound", "The key does not exist.", { key: Schema.String })

/** `revision` is that of the key's current value, or `null` if the key does not exist. */
const ConditionFailed = apiError(
  412,
  "ConditionFailed",
  "The condition of the write does not hold; nothing was changed.",
  { revision: Schema.NullOr(Revision) }
)

export const ValueTooLarge = apiError(413, "ValueTooLarge", "The value is too large; nothing was changed.", {
  sizeBytes: Schema.Natural,
  limitBytes: Schema.Natural
})

/** The requested revision is older than the node's change history, or than the last `Kv.compact`. */
export const Compacted = apiError(410, "Compacted", "The node no longer has this revision.", {
  /** The oldest revision that the node can still read. */
  oldest: Schema.Natural
})

const LeaseNotFound = apiError(
  404,
  "LeaseNotFound",
  "The lease has expired, was revoked, or was never granted; nothing was changed.",
  { lease: LeaseId }
)

/** One Schema for the store's other limits. `error` names the limit that was reached. */
const LimitReached = Schema.Struct({
  error: Schema.Literals([
    "LeaseFull",
    "TooManyLeases",
    "TooManyOperations",
    "RangeTooLarge",
    "ResultTooLarge",
    "QuotaExceeded"
  ]),
  message: Schema.String
})
  .annotate({ identifier: "LimitReached", description: "A limit has been reached; nothing was changed." })
  .pipe(HttpApiSchema.status(413))

/**
 * The errors that a route for writes declares. `BadRequest` and the denials of access (`Denial`) are not
 * listed, because the middleware `RefuseBadRequests` declares them for every route.
 */
export const ofWrites = [
  Forbidden,
  NotFound,
  ConditionFailed,
  LeaseNotFound,
  ValueTooLarge,
  LimitReached,
  Unavailable,
  OutcomeUnknown
] as const

/** The body of any error response to a write. */
export type WriteFailure = Denial | (typeof BadRequest | (typeof ofWrites)[number])["Type"]
