/**
 * The CLI's HTTP client when it has no certificate. At an `http:` endpoint, it follows redirects, and uses
 * the proxy in `HTTP_PROXY` if `NODE_USE_ENV_PROXY` or `--use-env-proxy` is set. At an `https:` endpoint it
 * does neither, like the client with a certificate.
 *
 * Requests are sent with `NodeHttp`'s client, for two reasons. Loading `fetch` would add about a tenth to the
 * CPU time of `effect-raft get`. And `fetch` accepts a server whose certificate has another role than `node`,
 * so the holder of a client's certificate could pose as a node.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import { HttpClientError, StatusCodeError } from "effect/http/HttpClientError"
import type { HttpClientResponse } from "effect/http/HttpClientResponse"

export const layer: Layer.Layer<HttpClient.HttpClient> = Layer.effect(
  HttpClient.HttpClient,
  Effect.gen(function* () {
    const direct = yield* HttpClient.HttpClient
    // With a proxy, `fetch` is worth its cost. `node:http` does not apply `NO_PROXY=example.com` to
    // `node.example.com`, so it would send that node's password to the proxy.
    const withoutRedirects = isProxyEnabled() ? sendPlainHttpWith(yield* fetchClient, direct) : direct
    return sendPlainHttpWith(followRedirects(withoutRedirects), direct)
  })
).pipe(
  // Building this layer can fail only because of TLS files, and it is given none.
  Layer.provide(Layer.orDie(NodeHttp.layerClient()))
)

/** Node gives its global agent the option `proxyEnv` if it was started with support for proxies. */
const isProxyEnabled = (): boolean =>
  process.getBuiltinModule("node:https").globalAgent.options.proxyEnv !== undefined

/** A client that uses `fetch`, and leaves redirects to {@link followRedirects}. */
const fetchClient = Effect.provide(
  HttpClient.HttpClient,
  Layer.provide(FetchHttpClient.layer, Layer.succeed(FetchHttpClient.RequestInit, { redirect: "manual" }))
)

/** Sends `http:` requests with `plain`, and all others with `secure`. */
const sendPlainHttpWith = (plain: HttpClient.HttpClient, secure: HttpClient.HttpClient) =>
  HttpClient.transform(secure, (sendSecurely, request) =>
    request.url.startsWith("http:") ? plain.execute(request) : sendSecurely
  )

/** Effect drops the `Authorization` header when a redirect leads to another origin. */
const followRedirects = (client: HttpClient.HttpClient): HttpClient.HttpClient =>
  client.pipe(
    HttpClient.filterOrFail(
      (response) => !turnsWriteIntoRead(response) && !hasUnusableLocation(response),
      (response) =>
        new HttpClientError({ reason: new StatusCodeError({ request: response.request, response }) })
    ),
    HttpClient.followRedirects()
  )

/**
 * After these statuses, a POST is repeated as a GET. The write may have taken effect, but the GET's failure,
 * such as a 404 or a refused connection, would be reported as proof that it has not.
 */
const turnsWriteIntoRead = ({ request, status }: HttpClientResponse): boolean =>
  request.method !== "GET" && [301, 302, 303].includes(status)

/**
 * `node:http` throws if it is given a URL with another scheme, such as `ftp:`, or with credentials that it
 * cannot decode. Like `fetch`, we follow no redirect with credentials.
 */
const hasUnusableLocation = ({ headers, request }: HttpClientResponse): boolean => {
  const url = URL.parse(headers["location"] ?? "", request.url)
  return url === null || !/^https?:$/.test(url.protocol) || url.username !== "" || url.password !== ""
}
