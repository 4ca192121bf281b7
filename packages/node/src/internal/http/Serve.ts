/**
 * Puts a server together: the listener with its bounds, the checks of requests, and the routes. Only processes that serve
 * HTTP load it.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Stream from "effect/Stream"
import type * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { IsStarting } from "../Starting.ts"
import * as AdminApi from "../admin/Api.ts"
import * as Docs from "../admin/Docs.ts"
import * as Handlers from "../admin/Handlers.ts"
import * as ApiError from "./ApiError.ts"
import * as Callers from "./Callers.ts"
import * as ClusterHeader from "./ClusterHeader.ts"
import * as Guard from "./Guard.ts"
import * as HttpServer from "./HttpServer.ts"
import * as Permissions from "./Permissions.ts"
import * as RouteTable from "./RouteTable.ts"
import * as Rules from "./Rules.ts"
import { type Authenticator, Node, Server } from "./Service.ts"
import type { Settings } from "./Settings.ts"

/** A server with the admin API of a node. */
export const layer = (settings: Settings, node: RaftNode.Any) =>
  Layer.effectContext(
    Effect.gen(function* () {
      const site = yield* adminSite(settings, node)
      const listener = yield* listen(settings, site, node.nodeId)
      return site.open({ ...listener, url: settings.urlAt(listener.port) })
    })
  )

/** A server without routes. */
export const layerServer = (settings: Settings) =>
  Layer.effect(
    Server,
    Effect.gen(function* () {
      const site = yield* makeSite(settings)
      const listener = yield* listen(settings, site)
      return site.serverAt({ ...listener, url: settings.urlAt(listener.port) })
    })
  )

/** What is known once the server listens. */
type Listening = Pick<Server["Service"], "url" | "port" | "stopping">

/** Made before the server listens, so that the first request finds these routes. */
const adminSite = Effect.fnUntraced(function* (settings: Settings, node: RaftNode.Any) {
  const site = yield* makeSite(settings, node)
  const { scrape, table } = site
  const badRequests = yield* Layer.build(ApiError.layerBadRequests)
  let url = ""
  const options = { node, url: () => url, scrape }
  const handlers = yield* Layer.build(
    Layer.provide(Handlers.layer(options), Layer.succeedContext(badRequests))
  )
  yield* Effect.provideContext(addApi(table)(AdminApi.api), handlers)
  yield* Docs.add(table, node.machineName)
  const open = (listening: Listening) => {
    url = listening.url
    return badRequests.pipe(Context.add(Server, site.serverAt(listening)), Context.add(Node, node))
  }
  return { ...site, open }
})

const listen = Effect.fnUntraced(function* (
  settings: Settings,
  { handle, roleFor }: Effect.Success<ReturnType<typeof makeSite>>,
  nodeId?: string
) {
  const platform = yield* Layer.build(NodeHttpServer.layerHttpServices)
  const stopping = yield* Latch.make()
  const listener = yield* HttpServer.make({ ...settings, nodeId, roleFor })
  yield* Effect.provideContext(listener.serve(handle), platform)
  // Added last, so it runs before the listener waits for open responses.
  yield* Effect.addFinalizer(() => stopping.open)
  return { port: listener.port, stopping: stopping.await }
})

const addApi =
  (table: RouteTable.RouteTable): Server["Service"]["addApi"] =>
  (api) =>
    Effect.suspend(() => {
      const router = Layer.succeed(HttpRouter.HttpRouter, table.routerFor(api as unknown as HttpApi.Top))
      const adding = Layer.provide(HttpApiBuilder.layer(api), [router, NodeHttpServer.layerHttpServices])
      return Effect.provide(Effect.void, adding)
    })

/** The routes of one node, with the checks of their requests. */
const makeSite = Effect.fnUntraced(function* (settings: Settings, node?: RaftNode.Any) {
  const table = yield* RouteTable.make
  const samples = new Set<Effect.Effect<void>>()
  const scrape = Effect.suspend(() => Effect.all(samples, { discard: true }))

  const roleIn = yield* CertificateRole.RoleOf
  const roleOf = Permissions.roles(roleIn)
  const isStarting = yield* IsStarting
  let authenticator: Authenticator | undefined
  const admit: Callers.Admit =
    node === undefined
      ? (_request, _rules, handle) => handle
      : Callers.make({ node, roleOf: roleIn, authenticator: () => authenticator, isStarting })
  const ownNames = [new URL(settings.urlAt(0)).host, ...settings.allowedHosts].map(Guard.nameOf)
  const guarded = Guard.make({ table, ownNames, roleOf, isStarting, admit })
  const handle = node === undefined ? guarded : ClusterHeader.check(node, guarded)
  const roleFor = ({ method, url }: { readonly method: string; readonly url: string }) => {
    const path = table.canonical(RouteTable.pathOf(url))
    return ((path === undefined ? undefined : table.find(method, path)) ?? Rules.defaultsOf(method)).role
  }
  const serverAt = (listening: Listening) =>
    Server.of({
      ...listening,
      addApi: addApi(table),
      addRoute: table.add,
      hasRoute: (method, path) => table.find(method, path) !== undefined,
      authenticateWith: (given) => Effect.sync(() => void (authenticator = given)),
      stream: (body, contentType) =>
        HttpServerResponse.stream(Stream.interruptWhen(body, listening.stopping), {
          contentType,
          // The second one is for nginx, which would otherwise buffer events.
          headers: { "cache-control": "no-store", "x-accel-buffering": "no" }
        }),
      onScrape: (sample) =>
        Effect.acquireRelease(
          Effect.sync(() => void samples.add(sample)),
          () => Effect.sync(() => samples.delete(sample))
        ),
      metrics: Effect.andThen(scrape, Metric.snapshot),
      roleOf,
      client: Layer.unwrap(
        Effect.promise(async () => Layer.orDie((await import("./HttpClient.ts")).layer(settings.tls)))
      )
    })

  return { table, scrape, handle, roleFor, serverAt }
})
