/**
 * Checks requests before the routes, and answers requests without a route.
 *
 * Pages of other sites can make a browser send requests to a node:
 *
 * - A page can send a POST. So a request that changes something must not come from a page of another site, and
 *   a POST must have a content type that such a page cannot set.
 * - A page can let its own host name point to the node's address (DNS rebinding), so that the browser takes the
 *   node for the same site. So the host of a request must be one of the node's names or an IP address.
 *
 * Clients such as `curl` send neither `Origin` nor `Sec-Fetch-Site` and are accepted.
 */
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import { HttpServerError } from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as NetAddress from "effect/net/NetAddress"
import * as ApiError from "./ApiError.ts"
import type * as Callers from "./Callers.ts"
import * as Permissions from "./Permissions.ts"
import * as RouteTable from "./RouteTable.ts"
import * as Rules from "./Rules.ts"

/** The headers of a request, with names in lower case. */
type Headers = Readonly<Record<string, string | undefined>>

const refusal = (status: 403 | 415, error: string, message: string) => ({
  status,
  body: { error, message, outcome: "none" }
})

/**
 * The refusal of a request; `undefined` if it is accepted. `ownNames` are the host names of the node, in
 * lower case.
 */
export const checkRequest = (
  headers: Headers,
  { contentTypes, crossSite }: Rules.Rules,
  ownNames: ReadonlyArray<string>
): ReturnType<typeof refusal> | undefined => {
  const { host } = headers
  if (host !== undefined && !isOwnHost(host, ownNames)) {
    return refusal(
      403,
      "HostNotAllowed",
      `${JSON.stringify(host)} is not a host name of this node. If clients use this name, add it to http.allowedHosts (effect-raft serve --allowed-host NAME)`
    )
  }
  if (!crossSite && isCrossSite(headers)) {
    return refusal(
      403,
      "CrossSiteRequest",
      `A page from another site (${headers["origin"] ?? "unknown"}) must not send this request. ` +
        "Send it from another client, or from a page served by this node"
    )
  }
  const [accepts] = contentTypes
  return accepts === undefined || contentTypes.includes(typeOf(headers["content-type"]))
    ? undefined
    : refusal(
        415,
        "UnsupportedMediaType",
        `The body must have the type ${accepts}: send the header "Content-Type: ${accepts}"`
      )
}

/** The host name of a `Host` header or of a URL, in lower case, without port and last dot. */
export const nameOf = (host: string): string => host.replace(/:\d*$/, "").replace(/\.$/, "").toLowerCase()

const isOwnHost = (host: string, ownNames: ReadonlyArray<string>): boolean => {
  const name = nameOf(host)
  // Browsers resolve names below `localhost` to this machine, without a name server.
  return name === "localhost" || name.endsWith(".localhost") || ownNames.includes(name) || isIpAddress(name)
}

const isIpAddress = (name: string): boolean =>
  Result.isSuccess(NetAddress.ipFromString(name.replace(/^\[(.*)\]$/, "$1")))

/**
 * Browsers send `Sec-Fetch-Site` only with HTTPS or to this machine. Otherwise `Origin` is compared with
 * `Host`.
 */
const isCrossSite = ({ host, origin, "sec-fetch-site": site }: Headers): boolean => {
  if (site !== undefined) return site !== "same-origin" && site !== "none"
  return origin !== undefined && !(URL.canParse(origin) && new URL(origin).host === host?.toLowerCase())
}

/** A content type without its parameters. */
const typeOf = (contentType = ""): string => contentType.replace(/;.*$/s, "").trim().toLowerCase()

/** The largest body, unless a handler provides another `MaxBodySize`. */
const maxBodyBytes = 64 * 1024

export interface Options {
  readonly table: RouteTable.RouteTable
  /** The host names of the server, in lower case. */
  readonly ownNames: ReadonlyArray<string>
  readonly roleOf: ReturnType<typeof Permissions.roles>
  readonly isStarting: () => boolean
  readonly authorize: Callers.Authorize
}

/** Checks a request by the rules of its route, and then runs the route. */
export const make = ({ authorize, isStarting, ownNames, roleOf, table }: Options) =>
  Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
    const { headers, method, url } = request
    const raw = RouteTable.pathOf(url)
    const path = table.canonical(raw)
    const found = path === undefined ? undefined : table.find(method, path)
    const rules = found ?? Rules.defaultsOf(method)
    const refusal = checkRequest(headers, rules, ownNames)
    if (refusal !== undefined)
      return Effect.succeed(HttpServerResponse.jsonUnsafe(refusal.body, { status: refusal.status }))
    if (found === undefined && isStarting()) return Effect.succeed(starting)
    // A request without a route changes nothing.
    const forbidden = Permissions.checkRole(request, roleOf(request), found?.role ?? "reader")
    if (forbidden !== undefined) return Effect.succeed(forbidden)
    if (path === undefined) return Effect.succeed(notUtf8("path", raw))
    const query = url.slice(raw.length)
    // Otherwise each invalid byte would become U+FFFD, which is after almost all keys: `GET /kv?to=%E9` would
    // list them.
    if (RouteTable.decode(query) === undefined) return Effect.succeed(notUtf8("query", query))
    if (found === undefined) return Effect.succeed(notRouted(method, raw, table.methodsAt(path)))
    const handle = authorize(request, found, withBodyLimit(found.handle))
    return path === raw
      ? handle
      : Effect.provideService(
          handle,
          HttpServerRequest.HttpServerRequest,
          request.modify({ url: path + query })
        )
  }).pipe(Effect.map(inNoFrame))

const bodyLimit = ByteSize.bytes(maxBodyBytes)

const withBodyLimit = <E, R>(handle: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>) =>
  handle.pipe(
    Effect.provideService(HttpIncomingMessage.MaxBodySize, bodyLimit),
    // `HttpApi` has no error of its own for a body that cannot be read.
    Effect.catchDefect((defect) =>
      isBodyTooLarge(defect) ? Effect.succeed(bodyTooLarge) : Effect.die(defect)
    )
  )

const policyHeader = "content-security-policy"

/** A page of another site could let its visitors press the buttons of a page that it shows in a frame. */
const inNoFrame = (response: HttpServerResponse.HttpServerResponse): HttpServerResponse.HttpServerResponse =>
  response.headers[policyHeader] === undefined
    ? HttpServerResponse.setHeader(response, policyHeader, "frame-ancestors 'none'")
    : response

/** Whether a body was not read because it is larger than `MaxBodySize`. */
const isBodyTooLarge = (error: unknown): boolean =>
  error instanceof HttpServerError &&
  error.reason._tag === "RequestParseError" &&
  error.reason.reason === "BodyTooLarge"

const bodyTooLarge = HttpServerResponse.jsonUnsafe(
  {
    error: "BodyTooLarge",
    message: `The body is larger than ${maxBodyBytes} bytes, the maximum allowed here`,
    outcome: "none"
  },
  { status: 413 }
)

const starting = HttpServerResponse.jsonUnsafe(ApiError.starting, {
  status: 503,
  headers: { "retry-after": "1" }
})

const notUtf8 = (part: "path" | "query", text: string) =>
  HttpServerResponse.jsonUnsafe(
    { error: "BadRequest", message: `"${text}" is not percent-encoded UTF-8`, in: part },
    { status: 400 }
  )

const notRouted = (method: string, path: string, methods: ReadonlyArray<string>) => {
  const allow = methods.join(", ")
  if (methods.length > 0)
    return HttpServerResponse.jsonUnsafe(
      { error: "MethodNotAllowed", message: `${path} accepts ${allow}, not ${method}` },
      { status: 405, headers: { allow } }
    )
  // Unless a layer has added a page there. Relative, because a proxy may serve the node below a path.
  if (path === "/" && method === "GET") return HttpServerResponse.redirect("./docs")
  return HttpServerResponse.jsonUnsafe(
    { error: "NoSuchPath", message: `${path} does not exist; /docs lists all paths` },
    { status: 404 }
  )
}
