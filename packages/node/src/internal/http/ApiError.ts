/**
 * The error responses of a node's HTTP API, and the functions that turn a `RaftError` into one of them. The
 * admin API uses them, and `NodeHttp` exports most of them for the routes of applications.
 *
 * Each is a JSON object with a name in `error` and a sentence in `message`. Most also have an `outcome`,
 * which tells the client whether its write may have taken effect: `none` if it has not, and `unknown` if it
 * may have.
 */
import { CertificateRole } from "@effect-raft/core/CertificateRole"
import { type AccessDenied, type AnyRaftError, specificOf } from "@effect-raft/core/RaftError"
import { JsonCall } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { ParsedSearchParams } from "effect/http/HttpServerRequest"
import * as HttpApi from "effect/http-api/HttpApi"
import type * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import { HttpApiSchemaError } from "effect/http-api/HttpApiError"
import type * as HttpApiGroup from "effect/http-api/HttpApiGroup"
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

/** 401: the request needs credentials, or has wrong ones. */
const Unauthenticated = Schema.Struct({
  error: Schema.Literals(["Unauthenticated", "InvalidCredentials"]),
  message: Schema.String,
  outcome: Schema.tag("none")
})
  .annotate({ identifier: "Unauthenticated", description: "The credentials are missing, wrong or expired." })
  .pipe(HttpApiSchema.status(401))

/**
 * 403: the state machine's `allow` rules refuse the caller. `Forbidden` is about the certificate's role
 * instead.
 */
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

/** How long a client is asked to wait before it retries after a 503. */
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

/** Maps Effect's names for the parts of a request to those in `BadRequest.in`. */
const requestParts = { Params: "path", Query: "query", Headers: "headers", Payload: "body" } as const

const badRequest = (part: (typeof BadRequest.Type)["in"], message: string) =>
  Effect.fail<typeof BadRequest.Type>({ error: "BadRequest", message, in: part })

/** Turns the failure of a request that does not match its schemas into `BadRequest`, and keeps any other. */
const refuseMismatch = <E>(error: E): Effect.Effect<never, E | typeof BadRequest.Type> =>
  // The last two kinds mean that the response does not match its schema. That is a bug in the server, and no
  // fault of the client.
  !HttpApiSchemaError.is(error) || error.kind === "Body" || error.kind === "ResponseHeaders"
    ? Effect.fail(error)
    : badRequest(requestParts[error.kind], error.cause.message.replaceAll(/\s*\n\s*/g, " "))

/**
 * Effect ignores the parameters in the URL of an endpoint that declares none. But a group that refuses a
 * POST's unknown fields must refuse those too, or `/schedule/pause?name=Remind` would pause everything.
 */
const refusesParameters = (endpoint: HttpApiEndpoint.Top, group: HttpApiGroup.Top): boolean =>
  endpoint.method === "POST" &&
  endpoint.query === undefined &&
  Context.getOrUndefined(group.annotations, HttpApi.PayloadParseOptions)?.onExcessProperty === "error"

/** Implements {@link RefuseBadRequests}. */
export const layerBadRequests = Layer.succeed(
  RefuseBadRequests,
  Effect.fnUntraced(function* (handle, { endpoint, group }) {
    const [parameter] = refusesParameters(endpoint, group) ? Object.keys(yield* ParsedSearchParams) : []
    if (parameter !== undefined)
      return yield* badRequest(
        "query",
        `Expected no parameters in the URL, but got ${JSON.stringify(parameter)}. Send fields in the JSON body`
      )
    return yield* Effect.catch(handle, refuseMismatch)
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
  // This comes first, because every other response tells the client that its call had no effect.
  if (outcome === "unknown") return outcomeUnknown(error)
  if (reason._tag === "AccessDenied") return toDenial(reason)
  // `toStatus` distinguishes more statuses than this API declares, so we reduce them to 503, 400 and 500.
  const status = JsonCall.toStatus(error)
  if (error.isRetryable || status === 503) return unavailable(error)
  // `toStatus` blames the server for `InvalidQuery`, because it assumes that the payload has already been
  // validated. This API counts it as an error of the client.
  const isClientError = status < 500 || reason._tag === "InvalidQuery"
  return isClientError ? { error: "BadRequest", message, in: "body" } : CallFailed.make({ message })
}

export const outcomeUnknown = ({ message }: AnyRaftError): typeof OutcomeUnknown.Type => ({
  error: "OutcomeUnknown",
  message,
  outcome: "unknown"
})

/** The 503 for an error. Use it only if the call has had no effect, as is always true of a read. */
export const unavailable = ({ message, reason }: AnyRaftError): typeof Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: specificOf(reason)._tag
})

/**
 * The 503 for a request that arrives while the application's layers are still being built, and needs a route
 * or an authenticator that they may yet add.
 */
export const starting: typeof Unavailable.Type = {
  error: "Unavailable",
  message: "the node is starting, and does not serve this path yet",
  outcome: "none",
  reason: "Starting"
}

/** 421: only the leader can do this. `leader` is its node id and `url` its URL; each is `null` if unknown. */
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
