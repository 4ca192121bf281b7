/**
 * The errors of the store's routes: JSON with a name in `error` and a sentence in `message`. `outcome` says
 * whether a failed write may have taken effect: `none` or `unknown`.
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

/** 404: the key does not exist. */
export const NotFound = apiError(404, "NotFound", "The key does not exist.", { key: Schema.String })

/** 412: the condition of a write does not hold. `revision` is that of the current value. */
const ConditionFailed = apiError(
  412,
  "ConditionFailed",
  "The condition of the write does not hold; nothing was changed.",
  { revision: Schema.NullOr(Revision) }
)

/** 413: the value is too large. */
export const ValueTooLarge = apiError(413, "ValueTooLarge", "The value is too large; nothing was changed.", {
  sizeBytes: Schema.Natural,
  limitBytes: Schema.Natural
})

/** 410: the history does not reach back to the requested revision. */
export const Compacted = apiError(410, "Compacted", "The node no longer has this revision.", {
  /** The first revision that it has. */
  oldest: Schema.Natural
})

/** 404: the lease does not exist. */
const LeaseNotFound = apiError(
  404,
  "LeaseNotFound",
  "The lease has expired, was revoked, or was never granted; nothing was changed.",
  { lease: LeaseId }
)

/** 413: a limit of the store is reached. */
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

/** The errors that a route for writes declares, besides `BadRequest`. */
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

/** The errors of a write. */
export type WriteFailure = Denial | (typeof BadRequest | (typeof ofWrites)[number])["Type"]
