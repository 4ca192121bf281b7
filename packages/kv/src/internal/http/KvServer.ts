/**
 * The key-value service over HTTP: the routes of `KvApi`, its OpenAPI document and the page at `/docs`.
 *
 * Every node answers every request: it forwards writes to the leader, and asks it to confirm reads.
 *
 * ```ts
 * KvServer.layer({ url: "http://127.0.0.1:7101" }).pipe(
 *   Layer.provide(Kv.layer),
 *   Layer.provide(Raft.layer(KvMachine, { ... })),
 *   Layer.provide(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 7101 }))
 * )
 * ```
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiSwagger from "effect/http-api/HttpApiSwagger"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as AdminHandlers from "./AdminHandlers.ts"
import * as ClusterHeader from "./ClusterHeader.ts"
import * as KeyHandlers from "./KeyHandlers.ts"
import { KvApi } from "./KvApi.ts"
import * as LeaseHandlers from "./LeaseHandlers.ts"
import * as MachineHandlers from "./MachineHandlers.ts"
import * as RangeHandlers from "./RangeHandlers.ts"
import * as Routes from "./Routes.ts"
import * as WatchHandlers from "./WatchHandlers.ts"
import type * as WatchResponse from "./WatchResponse.ts"

/** Settings of the HTTP service. */
export interface Options {
  /** The URL of this node's HTTP API for clients, as in `/status`. */
  readonly url?: string
  /**
   * Host names that clients use for this node, besides that of `url`, `localhost` and IP addresses. Requests for other hosts are refused
   * (`Routes`).
   */
  readonly allowedHosts?: ReadonlyArray<string>
}

const docsPath = "/docs"

/** Effect's page for the API. It is created at the first request, because its scripts take 2 MB. */
const docs = Layer.unwrap(
  Effect.gen(function* () {
    const scope = yield* Effect.scope
    const page = yield* HttpRouter.toHttpEffect(HttpApiSwagger.layer(KvApi, { path: docsPath })).pipe(
      Scope.provide(scope),
      Effect.cached
    )
    return HttpRouter.add("GET", docsPath, Effect.flatten(page))
  })
)

const docsAtRoot = HttpRouter.add("GET", "/", Effect.succeed(HttpServerResponse.redirect(docsPath)))

/**
 * The routes, for an application with other routes. Serve them with {@link routerConfig}, because otherwise keys of more than 100
 * characters are not found.
 */
export const routes = (options?: Options & Partial<WatchResponse.Options>) =>
  Layer.mergeAll(
    HttpApiBuilder.layer(KvApi, { openapiPath: "/openapi.json" }).pipe(
      Layer.provide([
        KeyHandlers.layer,
        RangeHandlers.layer,
        LeaseHandlers.layer,
        WatchHandlers.layer({ stopping: options?.stopping ?? Effect.never }),
        MachineHandlers.layer({ stopping: options?.stopping ?? Effect.never }),
        AdminHandlers.layerNode({ url: options?.url ?? null }),
        AdminHandlers.layerOperator({ url: options?.url ?? null })
      ])
    ),
    docs,
    ClusterHeader.layer,
    Routes.layer([
      ...(options?.url === undefined ? [] : [Routes.nameOf(new URL(options.url).host)]),
      ...(options?.allowedHosts ?? []).map(Routes.nameOf)
    ])
  )

/** The configuration of `HttpRouter.serve` for {@link routes}. */
export const routerConfig = Routes.routerConfig

/** Serves these routes on the application's `HttpServer`. `stopping` ends when it begins to stop; responses without an end must end then. */
export const serve = <A, E, R>(routesUntil: (options: WatchResponse.Options) => Layer.Layer<A, E, R>) =>
  Layer.suspend(() => {
    const stopping = Latch.makeUnsafe()
    const server = HttpRouter.serve(routesUntil({ stopping: stopping.await }), {
      routerConfig,
      disableLogger: true,
      disableListenLog: true
    })
    // It was built last, so its finalizer runs before the server waits for open requests.
    return Layer.provideMerge(Layer.effectDiscard(Effect.addFinalizer(() => stopping.open)), server)
  })

/** Serves only the key-value API on the application's `HttpServer`. */
export const layer = (options?: Options) =>
  serve(({ stopping }) => Layer.merge(routes({ ...options, stopping }), docsAtRoot))
