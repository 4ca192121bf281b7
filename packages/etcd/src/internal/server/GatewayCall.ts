/**
 * Serves one call of etcd's JSON gateway, for `Gateway.ts`, as `GrpcCall.ts` does for gRPC. The body of the
 * POST has the request as JSON, or all requests of a streaming method. `GatewayResponses.ts` encodes the
 * result.
 *
 * The memory that a call holds is counted in its _account_, until its response closes (see `Memory.ts`).
 */
import { ErrorText } from "@effect-raft/core/unstable"
import { Utf8 } from "@effect-raft/transport-tcp/unstable-http"
import * as NodeHttpServerRequest from "@effect/platform-node/NodeHttpServerRequest"
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import { isExcessiveJson } from "../protocol/FieldCount.ts"
import * as Json from "../protocol/Json.ts"
import * as Methods from "../protocol/Methods.ts"
import type { Codec } from "../protocol/Table.ts"
import {
  countUnsentLines,
  encodeLargeRange,
  encodeLine,
  errorLine,
  jsonResponse
} from "./GatewayResponses.ts"
import { type Call, maxRequestBytes, type Peer, type Route } from "./Handlers.ts"
import * as LargeRanges from "./LargeRanges.ts"
import type { Account } from "./Memory.ts"

/**
 * The size limit for a request's body. It is a third more than gRPC's, because keys and values are in base64.
 */
const maxBodyBytes = Math.ceil((maxRequestBytes * 4) / 3)

/**
 * Any web page can make a browser send a POST to this port, even on a loopback address, and so could change
 * the store. Browsers send the header `Origin` with every POST, and etcd's clients send none, so we refuse
 * calls that have it.
 */
const fromBrowser = EtcdError.own(
  "PermissionDenied",
  "web pages must not use the etcd API; send the request without the Origin header"
)

const notUtf8 = EtcdError.make("InvalidArgument", Utf8.invalidMessage)

/**
 * Serves a call of the method `name`: checks the client, reads and parses the body, and runs the method's
 * route.
 */
export const serveCall = Effect.fnUntraced(function* (
  request: HttpServerRequest,
  name: Methods.Name,
  route: Route,
  peer: Peer,
  account: Account
) {
  const { headers } = request
  // Refuse a client without a valid certificate before reading its body, so that it cannot make the node hold
  // that body in memory.
  if (peer.refusal !== undefined) return yield* peer.refusal
  if (headers["origin"] !== undefined) return yield* fromBrowser

  account.add(expectedBodyBytes(request))
  const body = yield* Utf8.readText(request).pipe(
    Effect.provideService(HttpIncomingMessage.MaxBodySize, ByteSize.bytes(maxBodyBytes)),
    Effect.mapError((error) => (Utf8.isInvalidBody(error) ? notUtf8 : EtcdError.requestTooLarge))
  )
  // Parsing blocks the node, so a request with too many fields is refused without being parsed.
  if (isExcessiveJson(body)) return yield* EtcdError.tooManyOperations

  const call: Call = {
    ...peer,
    account,
    token: headers["authorization"],
    requiresLeader: headers["grpc-metadata-hasleader"] === "true",
    // Nodes forward calls only by gRPC.
    isForwarded: false
  }
  const method = Methods.any(name)
  const toJson = (message: object) => Json.from(method.response().descriptor, message)

  // A unary call: one request and one response.
  if ("unary" in route) {
    const response = yield* route.unary(yield* parseRequest(method.request(), body), call)
    if (!LargeRanges.isChunked(response)) return jsonResponse(toJson(response))
    account.add(response.bytes)
    return HttpServerResponse.stream(encodeLargeRange(response, toJson), { contentType: "application/json" })
  }

  // A call with a stream of responses. All its requests are in the body, so the client cannot send more
  // later.
  const requests = Stream.fromArray(yield* parseRequests(method.request(), body))
  // A stream such as a watch may be silent for any time, so its socket must have no timeout.
  NodeHttpServerRequest.toIncomingMessage(request).setTimeout(0)
  const toLines = Stream.map((message: object) => encodeLine({ result: toJson(message) }))
  const lines = route
    .stream(requests, call, toLines)
    .pipe(Stream.catch((error) => Stream.succeed(errorLine(error))))
  return HttpServerResponse.stream(countUnsentLines(lines, account), { contentType: "application/json" })
})

/**
 * The memory to count for a body before it is read. The length of a chunked body is not known in advance, so
 * it counts as the largest one allowed.
 */
const expectedBodyBytes = ({ headers }: HttpServerRequest): number => {
  if (headers["transfer-encoding"] !== undefined) return maxBodyBytes
  return Math.min(Number(headers["content-length"] ?? 0), maxBodyBytes)
}

/** Parses one request. An empty text is a request without any fields. */
const parseRequest = (codec: Codec<object>, text: string) =>
  Effect.try({
    try: () => Json.parse(codec, text.trim() === "" ? "{}" : text),
    catch: (error) =>
      EtcdError.make("InvalidArgument", ErrorText.isError(error) ? error.message : String(error))
  })

/**
 * Matches the gap between `}` and `{`. Within one JSON value, these follow each other only inside a string.
 */
const betweenObjects = /(?<=\})\s*(?=\{)/

/**
 * Parses the body of a streaming call, which is either a single request, or several JSON objects in a row.
 */
const parseRequests = (codec: Codec<object>, body: string) =>
  parseRequest(codec, body).pipe(
    Effect.map((only) => [only]),
    Effect.catch(() => Effect.forEach(body.split(betweenObjects), (text) => parseRequest(codec, text)))
  )
