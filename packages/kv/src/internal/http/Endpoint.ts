/**
 * A typed client for the HTTP API of a node.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as HttpApiClient from "effect/http-api/HttpApiClient"
import * as HttpClient from "effect/http/HttpClient"
import { HttpClientError } from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as ClusterHeader from "./ClusterHeader.ts"
import { KvApi } from "./KvApi.ts"
import * as Preflight from "./Preflight.ts"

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
   * `NotSent`: there was no connection, or the preflight failed. `Refused`: the answer was 4xx, so the request had no effect. The node would refuse it again;
   * another one may not, for example because it allows another host name. `NoAnswer`: the request may have taken effect.
   */
  readonly kind: "NotSent" | "Refused" | "NoAnswer"
}> {
  override get message() {
    return `${this.url}: ${this.detail}`
  }
}

/** Errors of calls that the API does not declare. */
export type Undeclared = HttpClientError | Schema.SchemaError

export type Api = Effect.Success<ReturnType<typeof apiAt>>

export interface KvEndpoint {
  /** Without credentials, for messages. */
  readonly url: string
  /** Calls the API. The timeout includes a `Preflight`, unless that is turned off or the node has answered within the last second. */
  readonly request: <A, E>(
    call: (api: Api) => Effect.Effect<A, E | Undeclared>,
    timeoutMillis: number,
    options?: { readonly preflight: boolean }
  ) => Effect.Effect<A, E | RequestFailed>
}

/**
 * The API at `text`: an http URL, which may have a path (of a proxy) and credentials (for Basic authentication). With a
 * `pin`, nodes of other clusters refuse its requests.
 */
export const make = Effect.fnUntraced(function* (text: string, pin?: ClusterHeader.Pin) {
  const parsed = parse(text)
  if (parsed === undefined) return yield* new EndpointsInvalid({ detail: `"${text}" is not an HTTP URL` })
  const { password, url, username } = parsed
  const plain = yield* HttpClient.HttpClient
  const client =
    username === "" ? plain : HttpClient.mapRequest(plain, HttpClientRequest.basicAuth(username, password))
  let answeredMillis = -Infinity
  const answered = Effect.map(Monotonic.currentMillis, (nowMillis) => void (answeredMillis = nowMillis))
  const tracked = HttpClient.tap(
    pin === undefined ? client : ClusterHeader.pinned(client, pin),
    () => answered
  )
  const api = yield* apiAt(url, tracked)

  /** Doubles after a timeout, so that a slow link still works. */
  let preflightMillis = Preflight.timeoutMillis
  const preflight = (limitMillis: number) =>
    Effect.timed(Preflight.send(tracked, url)).pipe(
      Effect.map(([took]) => {
        preflightMillis = Math.max(Preflight.timeoutMillis, 2 * Math.ceil(Duration.toMillis(took)))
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

  const request: KvEndpoint["request"] = Effect.fnUntraced(function* <A, E>(
    call: (api: Api) => Effect.Effect<A, E | Undeclared>,
    timeoutMillis: number,
    options = { preflight: true }
  ) {
    const startedMillis = yield* Monotonic.currentMillis
    if (options.preflight && startedMillis - answeredMillis > aliveMillis)
      yield* preflight(Math.min(preflightMillis, timeoutMillis))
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

const apiAt = (baseUrl: string, httpClient: HttpClient.HttpClient) =>
  HttpApiClient.makeWith(KvApi, { baseUrl, httpClient })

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

const explain = (url: string, error: Undeclared) => {
  if (error._tag === "SchemaError")
    return new RequestFailed({ url, kind: "NoAnswer", detail: `unexpected answer; ${notThisApi}` })
  const { response } = error
  if (response === undefined) {
    const { reason } = error
    const cause = "cause" in reason ? reason.cause : undefined
    const kind = reason._tag !== "TransportError" || isConnectFailure(cause) ? "NotSent" : "NoAnswer"
    const detail = describe(cause) || error.message
    const mayNeedTls = url.startsWith("http:") && /other side closed|ECONNRESET|socket hang up/.test(detail)
    return new RequestFailed({
      url,
      kind,
      detail: mayNeedTls ? `${detail}. If the node uses TLS, write https: instead of http:` : detail
    })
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
  if (!(error instanceof Error)) return false
  const { cause, code, errors, syscall } = error as SystemError
  return (
    syscall === "connect" ||
    syscall === "getaddrinfo" ||
    code === "UND_ERR_CONNECT_TIMEOUT" ||
    // Codes of Node and OpenSSL for a certificate that is not accepted, and for a server without TLS.
    // Those of the HTTP parser (HPE_) come after the request was sent.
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
  if (!(error instanceof Error)) return ""
  const { cause, code, errors, message } = error as SystemError
  if (code === "ERR_SSL_WRONG_VERSION_NUMBER") return "it does not use TLS; try http: instead of https:"
  if (message === badPort)
    return "fetch does not connect to this port, because other protocols use it (bad port)"
  return (
    (errors ?? [cause]).map(describe).filter(Boolean).join(", ") || message.replaceAll(/\s+/g, " ").trim()
  )
}
