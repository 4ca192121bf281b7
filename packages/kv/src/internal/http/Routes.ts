/**
 * Checks requests before the routes, and answers requests without a route.
 *
 * Pages of other sites can make a browser send requests to a node:
 *
 * - A page can send a POST. So a request that changes something must not come from a page of another site, and a POST must have a content type
 *   that such a page cannot set.
 * - A page can let its own host name point to the node's address (DNS rebinding), so that the browser takes the node for the same site. So
 *   the host of a request must be one of the node's names or an IP address.
 *
 * Programs such as `curl` send neither `Origin` nor `Sec-Fetch-Site` and are accepted.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import * as HttpRouter from "effect/http/HttpRouter"
import { HttpServerError } from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as NetAddress from "effect/net/NetAddress"
import * as KvKey from "../store/KvKey.ts"
import * as MachineApi from "./MachineApi.ts"
import * as Permissions from "./Permissions.ts"

/** The checked parts of a request. Names of headers are in lower case. */
export interface Request {
  readonly method: string
  readonly headers: Readonly<Record<string, string | undefined>>
  /** The content type that the path accepts; `undefined` if it accepts every one. */
  readonly accepts: string | undefined
}

export interface Refusal {
  readonly status: 403 | 415
  readonly body: { readonly error: string; readonly message: string; readonly outcome: "none" }
}

const refusal = (status: Refusal["status"], error: string, message: string): Refusal => ({
  status,
  body: { error, message, outcome: "none" }
})

/** The refusal of a request; `undefined` if it is accepted. `ownNames` are the host names of the node, in lower case. */
export const refusalOf = (request: Request, ownNames: ReadonlyArray<string>): Refusal | undefined => {
  const { accepts, headers, method } = request
  const { host } = headers
  if (host !== undefined && !isOwnHost(host, ownNames)) {
    return refusal(
      403,
      "HostNotAllowed",
      `${JSON.stringify(host)} is not a host name of this node. If clients use this name, start the node with --allowed-host NAME`
    )
  }
  if (Permissions.safeMethods.includes(method)) return undefined
  if (isCrossSite(headers)) {
    return refusal(
      403,
      "CrossSiteRequest",
      `A page of another site (${headers["origin"] ?? "unknown"}) must not change anything here. ` +
        "Send the request from a program, or from a page of this node"
    )
  }
  return accepts === undefined || typeOf(headers["content-type"]) === accepts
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

/** Browsers send `Sec-Fetch-Site` only with HTTPS or to this machine. Otherwise `Origin` is compared with `Host`. */
export const isCrossSite = ({ host, origin, "sec-fetch-site": site }: Request["headers"]): boolean => {
  if (site !== undefined) return site !== "same-origin" && site !== "none"
  return origin !== undefined && !(URL.canParse(origin) && new URL(origin).host === host?.toLowerCase())
}

/** A content type without its parameters. */
const typeOf = (contentType = ""): string => contentType.replace(/;.*$/s, "").trim().toLowerCase()

/** With this configuration, the router finds a route for every key. */
export const routerConfig = {
  maxParamLength: KvKey.maxKeyBytes,
  caseSensitive: true,
  ignoreDuplicateSlashes: false,
  ignoreTrailingSlash: false,
  useSemicolonDelimiter: false
} as const

/** The largest body, except for values (`KeyHandlers`). */
const maxBodyBytes = 64 * 1024

const keysPrefix = "/kv/"

/** Paths that accept a POST, with the content type of its body. */
type Posts = ReadonlyArray<readonly [path: RegExp, contentType: string]>

const posts: Posts = [
  [/^\/(membership|leadership|leases|txn)$/, "application/json"],
  [/^\/machine\/(command|query|subscription)$/, MachineApi.contentType]
]

/** Those of `@effect-raft/dashboard`, which a program may have besides. */
const dashboardPosts: Posts = [[/^\/leader\/[^/]*$/, "application/json"]]

const allowedOn: ReadonlyArray<readonly [path: RegExp, allow: string]> = [
  [/^\/kv\/./s, "GET, HEAD, PUT, DELETE"],
  [/^\/kv$/, "GET, HEAD, DELETE"],
  [/^\/leases\/[^/]*$/, "GET, HEAD, PUT, DELETE"],
  [/^\/(watch|status|health|livez|readyz|metrics|backup|openapi\.json|docs)$/, "GET, HEAD"],
  [/^\/leases$/, "GET, HEAD, POST"],
  ...posts.map(([path]) => [path, "POST"] as const)
]

/** Whether {@link layer} has checked the current request. */
export const IsChecked = Context.Reference<boolean>("@effect-raft/kv/http/Routes/IsChecked", {
  defaultValue: () => false
})

/**
 * Checks every request, and answers those without a route. Everything after `/kv/` is the key, including slashes and percent signs, so it is
 * encoded as one segment before the router sees it. `morePosts` are those of the program's own routes.
 */
export const layer = (
  ownNames: ReadonlyArray<string>,
  morePosts: Posts = []
): Layer.Layer<never, never, HttpRouter.HttpRouter> =>
  HttpRouter.middleware(
    Effect.map(CertificateRole.RoleOf, (roleOf) => {
      const forbidden = Permissions.make(roleOf)
      return (handle) =>
        Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
          const { headers, method } = request
          const raw = pathOf(request.url)
          // As the router reads it, so that another spelling of a path is no way around the checks.
          const path = decode(raw) ?? raw
          const accepts = [...posts, ...dashboardPosts, ...morePosts].find(([pattern]) =>
            pattern.test(path)
          )?.[1]
          const refusal = refusalOf({ method, headers, accepts }, ownNames)
          if (refusal !== undefined) {
            return Effect.succeed(HttpServerResponse.jsonUnsafe(refusal.body, { status: refusal.status }))
          }
          const response = forbidden(request, path)
          if (response !== undefined) return Effect.succeed(response)
          const url = canonicalUrl(request.url)
          if (typeof url === "object") return Effect.succeed(url.refused)
          const routed =
            url === request.url
              ? handle
              : Effect.provideService(handle, HttpServerRequest.HttpServerRequest, request.modify({ url }))
          return routed.pipe(
            Effect.provideService(IsChecked, true),
            Effect.provideService(HttpIncomingMessage.MaxBodySize, ByteSize.bytes(maxBodyBytes)),
            Effect.catch((error) =>
              isRouteNotFound(error) ? Effect.succeed(notRouted(request)) : Effect.fail(error)
            ),
            // `HttpApi` has no error of its own for a body that cannot be read.
            Effect.catchDefect((defect) =>
              isBodyTooLarge(defect) ? Effect.succeed(bodyTooLarge) : Effect.die(defect)
            )
          )
        }).pipe(Effect.map(inNoFrame))
    }),
    { global: true }
  )

const policyHeader = "content-security-policy"

/** A page of another site could let its visitors press the buttons of a page that it shows in a frame. */
const inNoFrame = (response: HttpServerResponse.HttpServerResponse): HttpServerResponse.HttpServerResponse =>
  response.headers[policyHeader] === undefined
    ? HttpServerResponse.setHeader(response, policyHeader, "frame-ancestors 'none'")
    : response

const pathOf = (url: string): string => url.slice(0, url.search(/[?#]|$/))

const canonicalUrl = (url: string): string | { readonly refused: HttpServerResponse.HttpServerResponse } => {
  const pathEnd = url.search(/[?#]|$/)
  // Otherwise each invalid byte would become U+FFFD, which is after almost all keys: `DELETE /kv?to=%E9` would delete them.
  if (decode(url.slice(pathEnd)) === undefined)
    return { refused: badRequest("query", `"${url.slice(pathEnd)}" is not percent-encoded UTF-8`) }
  if (url.startsWith(keysPrefix)) {
    const raw = url.slice(keysPrefix.length, pathEnd)
    const key = decode(raw)
    if (key === undefined) return { refused: badRequest("key", `"${raw}" is not percent-encoded UTF-8`) }
    const problem = KvKey.problemWith(key)
    if (problem !== undefined) return { refused: badRequest("key", problem) }
    return keysPrefix + encodeURIComponent(key) + url.slice(pathEnd)
  }
  return url
}

const decode = (raw: string): string | undefined => {
  try {
    return decodeURIComponent(raw)
  } catch {
    return undefined
  }
}

const isRouteNotFound = (error: unknown): boolean =>
  error instanceof HttpServerError && error.reason._tag === "RouteNotFound"

/** Whether a body was not read because it is larger than `MaxBodySize`. */
export const isBodyTooLarge = (error: unknown): boolean =>
  error instanceof HttpServerError &&
  error.reason._tag === "RequestParseError" &&
  error.reason.reason === "BodyTooLarge"

const bodyTooLarge = HttpServerResponse.jsonUnsafe(
  {
    error: "BodyTooLarge",
    message: `The body has more than ${maxBodyBytes} bytes, the largest size allowed here`,
    outcome: "none"
  },
  { status: 413 }
)

const badRequest = (part: "key" | "query", message: string) =>
  HttpServerResponse.jsonUnsafe({ error: "BadRequest", message, in: part }, { status: 400 })

const notRouted = ({ method, url }: HttpServerRequest.HttpServerRequest) => {
  const path = pathOf(url)
  const allow = allowedOn.find(([pattern]) => pattern.test(path))?.[1]
  return allow === undefined
    ? HttpServerResponse.jsonUnsafe(
        { error: "NoSuchPath", message: `${path} does not exist; /docs lists all paths` },
        { status: 404 }
      )
    : HttpServerResponse.jsonUnsafe(
        { error: "MethodNotAllowed", message: `${path} accepts ${allow}, not ${method}` },
        { status: 405, headers: { allow } }
      )
}
