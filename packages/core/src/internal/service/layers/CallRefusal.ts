/**
 * Ends a call that lacks the server's rights (see `ServerRights`). `AuthorizedChannel` uses this for the
 * calls of state machines, and `@effect-raft/workflows` for those that start background work.
 *
 * Such a call is a bug in the application, and not a denial that its code should handle, so it is a defect.
 * It is logged too, because nobody may look at the result of a forked fiber.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { HttpServerRequest, RouteContext } from "../../machines/model/HttpServices.ts"
import * as ServerRights from "../../machines/model/ServerRights.ts"
import * as BoundedLog from "../../util/BoundedLog.ts"

/** A visitor can repeat a refused call at will, so the log gets only this many lines a minute. */
const maxLinesPerRoute = 1
const maxLinesOutsideRoutes = 5

/**
 * Returns a function whose effect logs and dies. Its argument says what has happened and what to do, without
 * a final period.
 */
export const make = (): ((problem: string) => Effect.Effect<never>) => {
  const routeLog = BoundedLog.make("Error", maxLinesPerRoute)
  const otherLog = BoundedLog.make("Error", maxLinesOutsideRoutes)
  return (problem) =>
    Effect.withFiber(({ context }) => {
      const message = makeMessage(context, problem)
      // The log counts its lines by topic. A request's path can't be a topic, because a visitor could make up
      // any number of paths.
      const route = describeRoute(context)
      const log = route === undefined ? otherLog("outside routes", message) : routeLog(route, message)
      return Effect.andThen(log, Effect.die(new Error(message)))
    })
}

const endedHint =
  "The rights of Caller.asServer end with its effect, and this call came later. " +
  "Call Caller.asServer again inside the forked fiber, the finalizer or the cache's lookup that makes the call."

const makeMessage = (context: Context.Context<never>, problem: string): string => {
  // A streamed body and a global middleware run in a request, but outside of its route.
  const location = describeRoute(context) ?? describeRequest(context)
  const sentences = [location === undefined ? `${problem}.` : `In ${location}: ${problem}.`]
  if (ServerRights.hasEnded(context)) sentences.push(endedHint)
  sentences.push("See docs/reference/web.md#who-calls-from-your-own-routes")
  return sentences.join(" ")
}

/** The route that the code serves, such as "GET /orders/:id". */
const describeRoute = (context: Context.Context<never>): string | undefined => {
  const route = Context.getOrUndefined(context, RouteContext)?.route
  return route && `${route.method} ${route.path}`
}

/** The request that the code serves, such as "GET /orders/7". The query is left out, as it may be secret. */
const describeRequest = (context: Context.Context<never>): string | undefined => {
  const request = Context.getOrUndefined(context, HttpServerRequest)
  return request && `${request.method} ${request.originalUrl.split("?")[0]}`
}
