/**
 * A node's HTTP port without the node and its routes, for tests of connections, TLS and limits. The test
 * passes its own handler to `serve`.
 */
import * as Host from "effect/net/Host"
import * as HttpServer from "../../src/internal/http/HttpServer.ts"
import * as Rules from "../../src/internal/http/Rules.ts"

export type Options = Partial<HttpServer.Options>

/**
 * Listens on a free local port until the scope closes. By default each request gets the rules of a route
 * without annotations, so none counts as a probe.
 */
export const make = (options: Options) =>
  HttpServer.make({
    listen: Host.hostPortFromStringUnsafe("127.0.0.1:0"),
    // The default of a real node.
    keepAliveTimeoutMillis: 75_000,
    rulesFor: ({ method }) => Rules.defaultsOf(method),
    ...options
  })
