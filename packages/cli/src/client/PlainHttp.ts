/**
 * The CLI's HTTP client when it has no certificate.
 *
 * - An `http:` endpoint is called with `fetch`, which uses the proxy in `HTTP_PROXY` if `NODE_USE_ENV_PROXY`
 *   or `--use-env-proxy` is set.
 * - An `https:` endpoint is called with `NodeHttp`'s client, which refuses a server whose certificate has
 *   another role than `node`. With `fetch`, the holder of a client's certificate could pose as a node.
 *
 * No redirect is followed. `fetch` would follow one to `https:` without that check. It would also repeat a
 * POST as a GET, whose failure would be taken as proof that the write has had no effect.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"

export const layer: Layer.Layer<HttpClient.HttpClient> = Layer.effect(
  HttpClient.HttpClient,
  Effect.gen(function* () {
    const roleCheckingClient = yield* HttpClient.HttpClient
    const fetchClient = yield* Effect.provide(HttpClient.HttpClient, layerFetch)
    return HttpClient.transform(fetchClient, (sendWithFetch, request) =>
      request.url.startsWith("http:") ? sendWithFetch : roleCheckingClient.execute(request)
    )
  })
).pipe(
  // Building this layer can fail only because of TLS files, and it is given none.
  Layer.provide(Layer.orDie(NodeHttp.layerClient()))
)

/** A _dispatcher_ sends the requests of Node's `fetch`, which calls only its method `dispatch`. */
type Dispatcher = NonNullable<RequestInit["dispatcher"]>

/** The global under which `fetch` keeps its default dispatcher, which knows the proxy. */
const defaultDispatcherKey = Symbol.for("undici.globalDispatcher.2")

/**
 * Sends a request with the default dispatcher, but without its limit of five minutes on a server's silence.
 * The CLI's requests have their own timeouts, and a large snapshot or a slow query may take longer than
 * that.
 */
const dispatch: Dispatcher["dispatch"] = (request, handler) => {
  const defaultDispatcher = Reflect.get(globalThis, defaultDispatcherKey) as Dispatcher
  return defaultDispatcher.dispatch({ ...request, headersTimeout: 0, bodyTimeout: 0 }, handler)
}

// oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- Node does not export the class.
const dispatcher = { dispatch } as Dispatcher

const layerFetch = Layer.provide(
  FetchHttpClient.layer,
  Layer.succeed(FetchHttpClient.RequestInit, { redirect: "manual", dispatcher })
)
