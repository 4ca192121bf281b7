/**
 * A typed client for an `HttpApi` on one node, whose errors say whether a request may have taken effect.
 * `Admin` is built on it.
 */
import { ErrorText, Monotonic, OptionSchema } from "@effect-raft/core/unstable"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiClient from "effect/http-api/HttpApiClient"
import type * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpClient from "effect/http/HttpClient"
import { HttpClientError } from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"

/** The endpoints of a client cannot be used. */
export class EndpointsInvalid extends Schema.TaggedError<EndpointsInvalid>()("EndpointsInvalid", {
  detail: Schema.String
}) {
  override get message() {
    return `Invalid endpoints: ${this.detail}; expected URLs such as http://127.0.0.1:7101`
  }
}

/** A request without an answer that the API declares. */
export class RequestFailed extends Data.TaggedError("RequestFailed")<{
  readonly url: string
  readonly detail: string
  /**
   * `NotSent`: there was no connection, or the preflight failed. `Refused`: the answer was 4xx, so the
   * request had no effect. The node would refuse it again; another one may not, for example because it allows
   * another host name. `NoAnswer`: the request may have taken effect.
   */
  readonly kind: "NotSent" | "Refused" | "NoAnswer"
  /** The HTTP status, if there was a response. */
  readonly status?: number
}> {
  override get message() {
    return `${this.url}: ${this.detail}`
  }
}

/** Errors of calls that the API does not declare. */
export type Undeclared = HttpClientError | Schema.SchemaError

/** The methods of an API. */
export type Client<Api extends HttpApi.Constraint> = HttpApiClient.ForApi<Api>

/** An API on one node. */
export interface Endpoint<Api extends HttpApi.Constraint> {
  /** Without credentials, for messages. */
  readonly url: string
  /**
   * Calls the API. The timeout includes a {@link preflight}, unless that is turned off or the node has
   * answered within the last second.
   */
  readonly request: <A, E>(
    call: (client: Client<Api>) => Effect.Effect<A, E | Undeclared>,
    timeout: Duration.Input,
    options?: { readonly preflight: boolean }
  ) => Effect.Effect<A, E | RequestFailed>
}

/**
 * The header with the id of a cluster. Every response has it, and a request with the id of another cluster
 * gets 421.
 */
export const clusterHeader = "raft-cluster-id"

/**
 * The cluster of a client, shared by its endpoints. Without an id, the first response that has one sets it.
 */
export interface Pin {
  clusterId: string | undefined
}

/** A client whose requests only nodes of the pinned cluster accept. */
export const pinned = (client: HttpClient.HttpClient, pin: Pin): HttpClient.HttpClient =>
  client.pipe(
    HttpClient.mapRequest((request) =>
      pin.clusterId === undefined
        ? request
        : HttpClientRequest.setHeader(request, clusterHeader, pin.clusterId)
    ),
    HttpClient.tap(({ headers }) => Effect.sync(() => void (pin.clusterId ??= headers[clusterHeader])))
  )

/**
 * Finds out whether the node at `url` (without a trailing slash) answers, with any status.
 *
 * An `HttpClient` does not tell whether a request that timed out was still connecting, and a pooled
 * connection does not notice that its machine is off. Either way, the outcome of a write would be unknown. A
 * preflight changes nothing, so it can have a short timeout, and after its failure the write was certainly
 * not sent.
 */
export const preflight = (client: HttpClient.HttpClient, url: string): Effect.Effect<void, HttpClientError> =>
  // The connection returns to the pool when the body is read.
  Effect.flatMap(client.get(`${url}/livez`), (response) => Effect.ignore(response.arrayBuffer))

/** The timeout of a first preflight. It includes DNS, TCP and TLS. */
const firstPreflightMillis = 1_000

const requestOptions = Schema.Struct({ preflight: OptionSchema.flag(true) })

/**
 * The API at `text`: an HTTP URL, which may have a path (of a proxy) and credentials (for Basic
 * authentication). With a `pin`, nodes of other clusters refuse its requests.
 */
export const make = Effect.fnUntraced(function* <Id extends string, Groups extends HttpApiGroup.Constraint>(
  definition: HttpApi.HttpApi<Id, Groups>,
  text: string,
  pin?: Pin
): Effect.fn.Return<
  Endpoint<HttpApi.HttpApi<Id, Groups>>,
  EndpointsInvalid,
  HttpClient.HttpClient | HttpApiGroup.MiddlewareClient<Groups>
> {
  type Api = Client<HttpApi.HttpApi<Id, Groups>>
  const parsed = parse(text)
  if (parsed === undefined) return yield* new EndpointsInvalid({ detail: `"${text}" is not an HTTP URL` })
  const { password, url, username } = parsed
  const plain = yield* HttpClient.HttpClient
  const client =
    username === "" ? plain : HttpClient.mapRequest(plain, HttpClientRequest.basicAuth(username, password))
  let answeredMillis = -Infinity
  const answered = Effect.map(Monotonic.currentMillis, (nowMillis) => void (answeredMillis = nowMillis))
  const tracked = HttpClient.tap(pin === undefined ? client : pinned(client, pin), () => answered)
  const api = yield* HttpApiClient.makeWith(definition, { baseUrl: url, httpClient: tracked })

  /** Doubles after a timeout, so that a slow link still works. */
  let preflightMillis = firstPreflightMillis
  const probe = (limitMillis: number) =>
    Effect.timed(preflight(tracked, url)).pipe(
      Effect.map(([took]) => {
        preflightMillis = Math.max(firstPreflightMillis, 2 * Math.ceil(Duration.toMillis(took)))
      }),
      Effect.catch((error) => explain(url, error)),
      Effect.mapError(({ detail }) => new RequestFailed({ url, kind: "NotSent", detail })),
      Effect.timeoutOrElse({
        duration: limitMillis,
        orElse: () => {
          preflightMillis = Math.max(preflightMillis, 2 * limitMillis)
          const detail = `no answer within ${limitMillis} ms, so nothing was sent`
          return new RequestFailed({ url, kind: "NotSent", detail })
        }
      })
    )

  const request = Effect.fnUntraced(function* <A, E>(
    call: (api: Api) => Effect.Effect<A, E | Undeclared>,
    timeout: Duration.Input,
    given?: object
  ) {
    const options = OptionSchema.decodeOrThrow(requestOptions, given)
    const timeoutMillis = Duration.toMillis(timeout)
    const startedMillis = yield* Monotonic.currentMillis
    if (options.preflight && startedMillis - answeredMillis > aliveMillis)
      yield* probe(Math.min(preflightMillis, timeoutMillis))
    return yield* call(api).pipe(
      Effect.catch((error): Effect.Effect<never, E | RequestFailed> =>
        isUndeclared(error) ? explain(url, error) : Effect.fail(error)
      ),
      Effect.timeoutOrElse({
        duration: startedMillis + timeoutMillis - (yield* Monotonic.currentMillis),
        orElse: () =>
          new RequestFailed({ url, kind: "NoAnswer", detail: `no answer within ${timeoutMillis} ms` })
      })
    )
  })
  return { url, request }
})

/** How long after its last answer a node gets requests without a preflight. */
const aliveMillis = 1_000

const parse = (text: string) => {
  try {
    const { hash, origin, password, pathname, protocol, search, username } = new URL(text)
    if (!/^https?:$/.test(protocol) || search !== "" || hash !== "") return undefined
    return {
      url: origin + pathname.replace(/\/+$/, ""),
      username: decodeURIComponent(username),
      password: decodeURIComponent(password)
    }
  } catch {
    return undefined
  }
}

const isUndeclared = (error: unknown): error is Undeclared =>
  error instanceof HttpClientError || Schema.isSchemaError(error)

const notThisApi = "is this the HTTP API of a node of this version?"

const closedCodes = ["UND_ERR_SOCKET", "ECONNRESET"]
const untrustedCodes = [
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE"
]

/** Whether the error or one of its causes has one of these codes. */
const hasCode = (error: unknown, codes: ReadonlyArray<string>): boolean => {
  if (!ErrorText.isError(error)) return false
  const { cause, code = "", errors = [cause] } = error as SystemError
  return codes.includes(code) || errors.some((inner) => hasCode(inner, codes))
}

const withTlsHint = (url: string, cause: unknown, detail: string): string => {
  if (url.startsWith("http:") && hasCode(cause, closedCodes))
    return `${detail}. If the node uses TLS, use https: instead of http:`
  if (hasCode(cause, untrustedCodes))
    return `${detail}. Pass this cluster's certificate authority and your certificate (--tls-ca, --tls-cert, --tls-key)`
  return detail
}

const explain = (url: string, error: Undeclared) => {
  if (error._tag === "SchemaError")
    return new RequestFailed({ url, kind: "NoAnswer", detail: `unexpected answer; ${notThisApi}` })
  const { response } = error
  if (response === undefined) {
    const { reason } = error
    const cause = "cause" in reason ? reason.cause : undefined
    const kind = reason._tag !== "TransportError" || isConnectFailure(cause) ? "NotSent" : "NoAnswer"
    return new RequestFailed({ url, kind, detail: withTlsHint(url, cause, describe(cause) || error.message) })
  }
  // Nodes and some proxies send a reason.
  return response.json.pipe(
    Effect.flatMap(Schema.decodeUnknownEffect(Schema.Struct({ message: Schema.String }))),
    Effect.map(({ message }) => message),
    Effect.orElseSucceed(() => `unexpected answer with status ${response.status}; ${notThisApi}`),
    Effect.flatMap(
      (detail) =>
        new RequestFailed({
          url,
          kind: kindOf(response.status),
          status: response.status,
          detail
        })
    )
  )
}

/** A proxy answers 408 and 429 without passing the request on, and may accept it later. */
const kindOf = (status: number): RequestFailed["kind"] => {
  if (status === 408 || status === 429) return "NotSent"
  return Math.floor(status / 100) === 4 ? "Refused" : "NoAnswer"
}

/** Whether no connection was made, according to the error or its cause. */
const isConnectFailure = (error: unknown): boolean => {
  if (!ErrorText.isError(error)) return false
  const { cause, code, errors, syscall } = error as SystemError
  return (
    syscall === "connect" ||
    syscall === "getaddrinfo" ||
    code === "UND_ERR_CONNECT_TIMEOUT" ||
    // Codes of Node and OpenSSL for a certificate that is not accepted, and for a server without TLS.
    // The codes of the HTTP parser (HPE_) come after the request was sent.
    /^(?!HPE_).*(CERT|SIGNATURE|HOSTNAME|INVALID_|WRONG_VERSION|PACKET_LENGTH)/.test(code ?? "") ||
    error.message === badPort ||
    (errors === undefined ? isConnectFailure(cause) : errors.every(isConnectFailure))
  )
}

interface SystemError extends Error {
  readonly code?: string
  readonly syscall?: string
  /** One for each address of a name. */
  readonly errors?: ReadonlyArray<unknown>
}

/** The message of `fetch` for a port that the Fetch standard blocks. It has no code. */
const badPort = "bad port"

/** The message of the innermost error, which has the reason. */
const describe = (error: unknown): string => {
  if (!ErrorText.isError(error)) return ""
  const { cause, code, errors, message } = error as SystemError
  if (code === "ERR_SSL_WRONG_VERSION_NUMBER") return "it does not use TLS; try http: instead of https:"
  if (message === badPort)
    return "fetch does not connect to this port, because other protocols use it (bad port)"
  return (
    (errors ?? [cause]).map(describe).filter(Boolean).join(", ") || message.replaceAll(/\s+/g, " ").trim()
  )
}
