/**
 * Answers 405 to a request that has the path of a command or query, but the wrong HTTP method. The router
 * alone would answer with an empty 404, as if the command or query did not exist.
 *
 * This is a middleware for requests that no route has served. Routes for the other methods would collide with
 * the application's own, such as `POST /shop/orders` beside the query `GET /shop/Orders`.
 */
import * as Effect from "effect/Effect"
import type * as Types from "effect/Types"
import * as FindMyWay from "effect/http/FindMyWay"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerError from "effect/http/HttpServerError"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as Endpoints from "./Endpoints.ts"
import * as Errors from "./Errors.ts"
import * as Failures from "./Failures.ts"

type Response = HttpServerResponse.HttpServerResponse

/**
 * The 404 of `StaticFiles`, which the middleware tells from that of an application's route by its identity.
 * During a deploy, another server may have the file, so this response must not be cached.
 */
export const noSuchFile: Response = HttpServerResponse.empty({
  status: 404,
  headers: { "cache-control": "no-store" }
})

const makeRefusal = (allow: string, message: string): Response =>
  HttpServerResponse.setHeader(Failures.toResponse(Errors.make(405, message)), "allow", allow)

const commandRefusal = makeRefusal(
  "POST",
  "This is a command. Call it with POST, and send its fields as JSON."
)
const queryRefusal = makeRefusal(
  "GET, HEAD",
  "This is a query. Call it with GET, and put its fields in the URL."
)

const isRouteNotFound = (error: unknown): boolean =>
  HttpServerError.isHttpServerError(error) && error.reason._tag === "RouteNotFound"

/** Adds the middleware for the endpoints of `group` to `router`. */
export const refuse = Effect.fnUntraced(function* (router: HttpRouter.HttpRouter, group: HttpApiGroup.Top) {
  // This table matches paths as the router does, for example in any case. It files them all under GET.
  const refusals = FindMyWay.make<Response>(yield* HttpRouter.RouterConfig)
  for (const [name, { method, path }] of Object.entries(group.endpoints)) {
    // The names of a command and a query may differ only in case, and the table refuses a duplicate path.
    if (name === Endpoints.socket || refusals.has("GET", path)) continue
    refusals.on("GET", path as FindMyWay.PathInput, method === "POST" ? commandRefusal : queryRefusal)
  }

  const refuseOr = <E>(otherwise: Effect.Effect<Response, E>) =>
    Effect.flatMap(HttpServerRequest, ({ url }) => {
      const refusal = refusals.find("GET", url)?.handler
      return refusal === undefined ? otherwise : Effect.succeed(refusal)
    })

  yield* router.addGlobalMiddleware<Types.unhandled, HttpServerRequest>(
    Effect.matchEffect({
      onFailure: (error) => (isRouteNotFound(error) ? refuseOr(Effect.fail(error)) : Effect.fail(error)),
      // With `StaticFiles`, every GET finds a route.
      onSuccess: (response: Response) =>
        response === noSuchFile ? refuseOr(Effect.succeed(response)) : Effect.succeed(response)
    })
  )
})
