/**
 * The errors of the HTTP API: JSON with a name in `error` and a sentence in `message`. `outcome` says whether
 * a failed write may have taken effect: `none` or `unknown`.
 */
import { CertificateRole } from "@effect-raft/core/CertificateRole"
import { type AccessDenied, type AnyRaftError, specificOf } from "@effect-raft/core/RaftError"
import { JsonCall } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as HttpApiMiddleware from "effect/http-api/HttpApiMiddleware"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"

/**
 * The schema of an error response with this status: `{ error: name, message, ...fields }`.
 *
 * @since 0.1.0
 * @category errors
 */
export const apiError = <const Name extends string, Fields extends Schema.Struct.Fields>(
  status: number,
  name: Name,
  description: string,
  fields: Fields
) =>
  Schema.Struct({ error: Schema.tag(name), message: Schema.String, ...fields })
    .annotate({ identifier: name, description })
    .pipe(HttpApiSchema.status(status))

/**
 * 400: part of the request is invalid.
 *
 * @since 0.1.0
 * @category errors
 */
export const BadRequest = apiError(400, "BadRequest", "The request is invalid; nothing was done.", {
  in: Schema.Literals(["path", "query", "headers", "body"])
})

/**
 * 403: the client's certificate does not allow the request.
 *
 * @since 0.1.0
 * @category errors
 */
export const Forbidden = apiError(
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

const Unauthenticated = Schema.Struct({
  error: Schema.Literals(["Unauthenticated", "InvalidCredentials"]),
  message: Schema.String,
  outcome: Schema.tag("none")
})
  .annotate({ identifier: "Unauthenticated", description: "The credentials are missing, wrong or expired." })
  .pipe(HttpApiSchema.status(401))

const PermissionDenied = apiError(403, "PermissionDenied", "The user may not do this; nothing was changed.", {
  outcome: Schema.tag("none")
})

/**
 * The body of a 401 or 403 from the state machine's `allow`. {@link RefuseBadRequests} declares it.
 *
 * @since 0.1.0
 * @category errors
 */
export type Denial = typeof Unauthenticated.Type | typeof PermissionDenied.Type

/**
 * The response to a call that the state machine's `allow` has refused.
 *
 * @since 0.1.0
 * @category errors
 */
export const toDenial = ({ detail, kind }: AccessDenied): Denial => ({
  error: kind,
  message: detail,
  outcome: "none"
})

const UnavailableBody = apiError(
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

/**
 * 503: the request had no effect. It has the header `Retry-After`.
 *
 * @since 0.1.0
 * @category errors
 */
export const Unavailable = UnavailableBody.pipe(
  HttpApiSchema.encodeToWithHeaders(
    { body: UnavailableBody, headers: { "retry-after": Schema.optionalKey(Schema.String) } },
    {
      decode: ({ body }) => body,
      encode: (body) => ({ body, headers: { "retry-after": retryAfterSeconds } })
    }
  )
)

/**
 * 504: the write may have taken effect.
 *
 * @since 0.1.0
 * @category errors
 */
export const OutcomeUnknown = apiError(
  504,
  "OutcomeUnknown",
  "The write may have taken effect, or may still do so. Read the state to find out.",
  {
    outcome: Schema.tag("unknown"),
    index: Schema.optionalKey(Schema.Natural),
    term: Schema.optionalKey(Schema.Natural)
  }
)

/**
 * 500: the request was valid and had no effect, but would fail again, for example because a handler has
 * thrown.
 */
const CallFailed = apiError(500, "CallFailed", "The request had no effect, and a retry would fail too.", {
  outcome: Schema.tag("none")
})

/**
 * The middleware that responds with `BadRequest` if a request does not match the schemas of its endpoint. It
 * also declares the {@link Denial} and the 500 `CallFailed` that any endpoint can return.
 *
 * @since 0.1.0
 * @category errors
 */
export class RefuseBadRequests extends HttpApiMiddleware.Service<RefuseBadRequests>()(
  "@effect-raft/node/NodeHttp/RefuseBadRequests",
  { error: [BadRequest, Unauthenticated, PermissionDenied, CallFailed] }
) {}

const parts = { Params: "path", Query: "query", Headers: "headers", Payload: "body" } as const

export const layerBadRequests = HttpApiMiddleware.layerSchemaErrorTransform(RefuseBadRequests, (error) =>
  // A response that does not fit its own schema is a defect of the server, not of the client.
  error.kind === "Body" || error.kind === "ResponseHeaders"
    ? Effect.fail(error)
    : Effect.fail<typeof BadRequest.Type>({
        error: "BadRequest",
        message: error.cause.message.replaceAll(/\s*\n\s*/g, " "),
        in: parts[error.kind]
      })
)

/**
 * The response to a failed call: 504 if it may have taken effect, 401 or 403 if the caller may not make it,
 * 503 if it `isRetryable`, 400 if the request is wrong, and otherwise 500.
 *
 * @since 0.1.0
 * @category errors
 */
export const toFailure = (
  error: AnyRaftError
):
  | typeof BadRequest.Type
  | typeof CallFailed.Type
  | Denial
  | typeof Unavailable.Type
  | typeof OutcomeUnknown.Type => {
  const { message, outcome } = error
  const reason = specificOf(error.reason)
  if (outcome === "unknown") return outcomeUnknown(error)
  if (reason._tag === "AccessDenied") return toDenial(reason)
  const status = JsonCall.toStatus(error)
  if (error.isRetryable || status === 503) return unavailable(error)
  return status < 500 || reason._tag === "InvalidQuery"
    ? { error: "BadRequest", message, in: "body" }
    : CallFailed.make({ message })
}

export const outcomeUnknown = ({ message }: AnyRaftError): typeof OutcomeUnknown.Type => ({
  error: "OutcomeUnknown",
  message,
  outcome: "unknown"
})

/** The response to a failed read. */
export const unavailable = ({ message, reason }: AnyRaftError): typeof Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: specificOf(reason)._tag
})

export const starting: typeof Unavailable.Type = {
  error: "Unavailable",
  message: "the node is starting, and does not serve this path yet",
  outcome: "none",
  reason: "Starting"
}

/** 421: only the leader can do this. `leader` and `url` are `null` if unknown. */
export const NotLeader = apiError(421, "NotLeader", "Only the leader can do this; nothing was changed.", {
  outcome: Schema.tag("none"),
  leader: Schema.NullOr(Schema.String),
  url: Schema.NullOr(Schema.String)
})

/** 409: the leader refuses the request. */
export const OperationRefused = apiError(409, "OperationRefused", "Refused; nothing was changed.", {
  outcome: Schema.tag("none"),
  /** The tag of a `MembershipRejection`, or of a `RaftError`'s specific reason, such as `TransferFailed`. */
  reason: Schema.String
})
