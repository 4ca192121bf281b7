/**
 * The routes of the dashboard with their rules. Their handlers are loaded later.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as HttpRouter from "effect/http/HttpRouter"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { HttpServerResponse } from "effect/http/HttpServerResponse"

export type Handler = Effect.Effect<
  HttpServerResponse,
  unknown,
  HttpServerRequest | HttpRouter.RouteContext | Scope.Scope
>

const json = { contentTypes: ["application/json"] }

/** A page of another site cannot read a stream, but could use up the limit of open ones. */
const stream = { crossSite: false }

/** All files are in one directory. Other paths must not cause the page to be loaded. */
export const filesPath = "/:file(^[\\w-]+\\.(?:css|js|woff2)$)"

const routes = {
  page: ["GET", "/", {}],
  files: ["GET", filesPath, {}],
  events: ["GET", "/events", stream],
  // Nodes have no password for each other. A report has nothing beyond `/status` and `/metrics`.
  reports: ["GET", "/reports", { ...stream, access: "open" }],
  leader: ["POST", "/leader/:operation", json],
  leaderSchedule: ["POST", "/leader/schedule/:operation", json],
  activity: ["GET", "/activity", { crossSite: false }],
  leaderActivity: ["GET", "/leader/activity", { crossSite: false }],
  faults: ["POST", "/faults", json],
  others: ["*", "/*", {}]
} as const

export const add = (
  name: keyof typeof routes,
  handler: Handler
): Effect.Effect<void, never, NodeHttp.Server> => {
  const [method, path, rules] = routes[name]
  return NodeHttp.Server.use((server) => server.addRoute(HttpRouter.route(method, path, handler), rules))
}
