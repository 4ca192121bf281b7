/** What each process runs in addition to its Raft node: the web server, the jobs and the dashboard. */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { MachineWeb, StaticFiles, WebServer } from "@effect-raft/web"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { contract } from "./contract.ts"
import { Jobs, LoggingProviders } from "./Jobs.ts"
import { caller, Login } from "./Login.ts"
import { Shop } from "./Shop.ts"

const Web = Layer.unwrap(
  Effect.gen(function* () {
    const host = yield* Config.String("LISTEN_HOST").pipe(Config.withDefault("127.0.0.1"))
    const port = yield* Config.Port("PORT").pipe(Config.withDefault(3000))
    // The public URLs of all nodes' web servers. When a page loses its server, it connects to another one.
    const servers = yield* Config.Array(Schema.String, "SERVERS").pipe(Config.withDefault([]))
    // To a browser, 127.0.0.1 and localhost are different origins, so allow both.
    const origins = servers.flatMap((url) => [url, url.replace("127.0.0.1", "localhost")])
    // At shutdown, /readyz fails for this long before the server closes, so that a proxy can stop sending
    // requests. Without a proxy, there is no reason to wait.
    const drainDelay = yield* Config.Duration("DRAIN_DELAY").pipe(Config.withDefault(0))

    const routes = Layer.mergeAll(
      MachineWeb.layer("shop", contract, Shop, { caller, origins: origins.length > 0 ? origins : undefined }),
      Login,
      // A page may log in and out at any of the servers. With an empty list, `cors` would allow every site.
      origins.length > 0 ? HttpRouter.cors({ allowedOrigins: origins, credentials: true }) : Layer.empty,
      HttpRouter.add("GET", "/servers", HttpServerResponse.json(origins)),
      // The build puts the page beside the server, into `bundle/public`.
      StaticFiles.layer({ root: `${import.meta.dirname}/public`, immutable: "assets" })
    )
    const server = WebServer.layer({ host, port, drainDelay })
    return Layer.provide(HttpRouter.serve(routes, { disableLogger: true }), server)
  })
)

export const App = Layer.mergeAll(Web, Layer.provide(Jobs, LoggingProviders), Dashboard.layer)
