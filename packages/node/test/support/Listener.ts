/** The listener of a node on a free port, without routes. */
import * as Host from "effect/net/Host"
import * as HttpServer from "../../src/internal/http/HttpServer.ts"
import * as Rules from "../../src/internal/http/Rules.ts"

export type Options = Partial<HttpServer.Options>

export const make = (options: Options) =>
  HttpServer.make({
    listen: Host.hostPortFromStringUnsafe("127.0.0.1:0"),
    keepAliveTimeoutMillis: 75_000,
    rulesFor: ({ method }) => Rules.defaultsOf(method),
    ...options
  })
