/**
 * The errors of the HTTP API: JSON with a name in `error` and a sentence in `message`. `outcome` says whether a failed write may have taken
 * effect: `none` or `unknown`.
 */
import { CertificateRole } from "@effect-raft/core/CertificateRole"

import * as Schema from "effect/Schema"
import * as HttpApiMiddleware from "effect/http-api/HttpApiMiddleware"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import { Revision } from "../store/Entry.ts"

const failure = <const Name extends string, Fields extends Schema.Struct.Fields>(
  status: number,
  name: Name,
  description: string,
  fields: Fields
) =>
  Schema.Struct({ error: Schema.tag(name), message: Schema.String, ...fields })
    .annotate({ identifier: name, description })
    .pipe(HttpApiSchema.status(status))

/** 400: a part of the request is invalid. */
export const BadRequest = failure(400, "BadRequest", "The request is invalid; nothing was done.", {
  in: Schema.Literals(["key", "query", "headers", "body"])
})

/** 403: the certificate of the client does not allow the request. */
export const Forbidden = failure(
  403,
  "Forbidden",
  "The client's certificate does not allow this; nothing was changed.",
  {
    outcome: Schema.tag("none"),
    /** The role of the certificate; `null` if it has none. */
    role: Schema.NullOr(CertificateRole),
    /** The role that the request needs. */
    needed: CertificateRole
  }
)

/** 404: the key does not exist. */
export const NotFound = failure(404, "NotFound", "The key does not exist.", { key: Schema.String })

/** 412: the condition of a write does not hold. `revision` is that of the current value. */
export const ConditionFailed = failure(
  412,
  "ConditionFailed",
  "The condition of the write does not hold; nothing was changed.",
  { revision: Schema.NullOr(Revision) }
)

/** 413: the value is too large. */
export const ValueTooLarge = failure(413, "ValueTooLarge", "The value is too large; nothing was changed.", {
  sizeBytes: Schema.Natural,
  limitBytes: Schema.Natural
})

/** 410: the history does not reach back to the requested revision. */
export const Compacted = failure(410, "Compacted", "The node does not have this revision any more.", {
  /** The first revision that it has. */
  oldest: Schema.Natural
})

/** 404: the lease does not exist. */
export const LeaseNotFound = failure(
  404,
  "LeaseNotFound",
  "The lease has ended, was revoked, or was never granted; nothing was changed.",
  { lease: Revision }
)

/** 413: a limit of the store is reached. */
export const LimitReached = Schema.Struct({
  error: Schema.Literals([
    "LeaseFull",
    "TooManyLeases",
    "TooManyOperations",
    "RangeTooLarge",
    "ResultTooLarge",
    "StoreFull"
  ]),
  message: Schema.String
})
  .annotate({ identifier: "LimitReached", description: "A limit is reached; nothing was changed." })
  .pipe(HttpApiSchema.status(413))

const UnavailableBody = failure(
  503,
  "Unavailable",
  "The request had no effect. Retry it, here or on another node.",
  {
    outcome: Schema.tag("none"),
    /** The tag of a `RaftError`'s reason. */
    reason: Schema.String
  }
)

/** The pause before a client retries after a 503. */
const retryAfterSeconds = "1"

/** 503: the request had no effect. It has the header `Retry-After`. */
export const Unavailable = UnavailableBody.pipe(
  HttpApiSchema.encodeToWithHeaders(
    { body: UnavailableBody, headers: { "retry-after": Schema.optionalKey(Schema.String) } },
    {
      decode: ({ body }) => body,
      encode: (body) => ({ body, headers: { "retry-after": retryAfterSeconds } })
    }
  )
)

/** 504: the write may have taken effect. */
export const OutcomeUnknown = failure(
  504,
  "OutcomeUnknown",
  "The write may have taken effect, or may still do so. A read shows it.",
  {
    outcome: Schema.tag("unknown"),
    index: Schema.optionalKey(Schema.Natural),
    term: Schema.optionalKey(Schema.Natural)
  }
)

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
export const WriteFailure = Schema.Union([
  BadRequest,
  Forbidden,
  NotFound,
  ConditionFailed,
  LeaseNotFound,
  ValueTooLarge,
  LimitReached,
  UnavailableBody,
  OutcomeUnknown
])

/** Turns schema errors into a `BadRequest`. */
export class RefuseBadRequests extends HttpApiMiddleware.Service<RefuseBadRequests>()(
  "effect-raft/kv/RefuseBadRequests",
  { error: BadRequest }
) {}

/** 421: only the leader can do this. `leader` and `url` are `null` if unknown. */
export const NotLeader = failure(421, "NotLeader", "Only the leader can do this; nothing was changed.", {
  outcome: Schema.tag("none"),
  leader: Schema.NullOr(Schema.String),
  url: Schema.NullOr(Schema.String)
})

/** 409: the leader refuses the request. */
export const OperationRefused = failure(409, "OperationRefused", "Refused; nothing was changed.", {
  outcome: Schema.tag("none"),
  /** The tag of a `MembershipRejection`, or `TransferFailed`. */
  reason: Schema.String
})
