/**
 * The dashboard of a node, for the HTTP server that it has already: the page at `/`, and what it needs.
 *
 * Without a page, it costs a node one fiber, which wakes up at elections and changes of the members. Everything else is loaded at the first request
 * and runs while a page is open.
 *
 * `KvServer.routes` must be on the same server: they refuse requests of other sites, and serve the keys. Without them, the dashboard answers only
 * that they are missing.
 *
 * ```ts
 * KvServer.serve((options) =>
 *   Layer.merge(KvServer.routes({ url, ...options }), Dashboard.layer({ url, client: Effect.succeed(FetchHttpClient.layer), ...options }))
 * )
 * ```
 */
import * as Routes from "@effect-raft/kv/internal/http/Routes"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import type { HttpClient } from "effect/http/HttpClient"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Notes from "./internal/Notes.ts"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { FileSystem } from "effect/FileSystem"
import type { Path } from "effect/Path"
import type { HttpPlatform } from "effect/http/HttpPlatform"
import type { ChildProcessSpawner } from "effect/process/ChildProcessSpawner"

/** The node that serves the page. */
export interface Options {
  /** The URL of this node's HTTP API, as for `KvServer`. */
  readonly url: string | null
  /** Loads the client for requests to other nodes. */
  readonly client: Effect.Effect<Layer.Layer<HttpClient, unknown>>
  /** Ends when the server begins to stop. */
  readonly stopping: Effect.Effect<void>
}

const unchecked = HttpServerResponse.jsonUnsafe(
  {
    error: "RoutesMissing",
    message:
      "The dashboard needs KvServer.routes on the same server: they refuse requests of other sites, and serve the keys",
    outcome: "none"
  },
  { status: 500 }
)

type Needs = RaftNode.Of<KvMachine> | ChildProcessSpawner | FileSystem | HttpPlatform | Path

/** Adds the page to the routes of this node. */
export const layer = (options: Options) =>
  HttpRouter.use(
    Effect.fnUntraced(function* (router) {
      const raft = yield* KvMachine.Node
      const scope = yield* Effect.scope
      const notes = yield* Notes.make
      // `raft.failure` reports a failure.
      yield* Notes.follow(raft, notes).pipe(
        Effect.ignore,
        Effect.annotateLogs({ fiber: "notes for the dashboard" }),
        Effect.forkScoped
      )
      const load = Effect.gen(function* () {
        const { layer } = yield* Effect.promise(() => import("./internal/NodeRoutes.ts"))
        const client = yield* options.client
        return yield* HttpRouter.toHttpEffect(layer({ ...options, client, notes }))
      }).pipe(Scope.provide(scope), Effect.provideContext(yield* Effect.context<Needs>()))
      // After a failure, the next request tries again: the process may only have had too many open files.
      const routes = yield* Effect.cachedWithTTL(load, (exit) => (Exit.isSuccess(exit) ? Infinity : 0))
      const answer = Effect.flatMap(Routes.IsChecked, (isChecked) =>
        isChecked ? Effect.flatten(routes) : Effect.succeed(unchecked)
      )
      for (const path of ["/", "/events", "/reports"] as const) yield* router.add("GET", path, answer)
      yield* router.add("GET", "/:file(^[\\w-]+\\.(?:css|js|woff2)$)", answer)
      yield* router.add("POST", "/leader/:operation", answer)
    })
  )
