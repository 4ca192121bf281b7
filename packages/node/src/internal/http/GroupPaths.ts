/**
 * Passes each request of a server with several groups on to the routes of one: `/groups/ID/status` is `/status` of that
 * group. So the URL of a group works wherever the URL of a node does.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { pathOf } from "./RouteTable.ts"
import type { Rules } from "./Rules.ts"

/** What a listener serves. */
export interface Site {
  readonly handle: Effect.Effect<
    HttpServerResponse.HttpServerResponse,
    unknown,
    HttpServerRequest | Scope.Scope
  >
  readonly roleFor: (request: { readonly method: string; readonly url: string }) => Rules["role"]
}

export const urlOf = (server: string, groupId: string): string =>
  `${server.replace(/\/+$/, "")}/groups/${groupId}`

/** Their answers are the same in every group. Other paths need a group, so that nobody backs up one group by mistake. */
const ofProcess = new Set(["/groups", "/metrics", "/overview"])
const probes = new Set(["/livez", "/readyz"])

const noSuchPath = HttpServerResponse.jsonUnsafe(
  {
    error: "NoSuchPath",
    message:
      "this node runs several groups, each at /groups/ID. `effect-raft status --groups` and /groups list their URLs"
  },
  { status: 404 }
)

/** `hasOverview` says whether the groups have a dashboard. */
export const make = (groups: ReadonlyMap<string, Site>, hasOverview: () => boolean): Site => {
  const all = Array.from(groups.values())
  const targetOf = (url: string) => {
    const [, id = "", rest = ""] = /^\/groups\/([^/?#]+)(\/.*)$/s.exec(url) ?? []
    const site = groups.get(id)
    if (site !== undefined) return { sites: [site], url: rest }
    const path = pathOf(url)
    if (path === "/") return { sites: all.slice(0, 1), url: hasOverview() ? "/overview" : "/groups" }
    return { sites: probes.has(path) ? all : ofProcess.has(path) ? all.slice(0, 1) : [], url }
  }
  return {
    roleFor: ({ method, url: whole }) => {
      const { sites, url } = targetOf(whole)
      return (sites[0] ?? all[0]!).roleFor({ method, url })
    },
    handle: Effect.flatMap(HttpServerRequest, (request) => {
      const id = /^\/groups\/([^/]+)$/.exec(pathOf(request.url))?.[1]
      // The dashboard's links are relative.
      if (id !== undefined && groups.has(id)) return Effect.succeed(HttpServerResponse.redirect(`./${id}/`))
      const { sites, url } = targetOf(request.url)
      return Effect.forEach(sites, ({ handle }) => handle, { concurrency: "unbounded" }).pipe(
        Effect.map(
          (responses) => responses.find(({ status }) => status !== 200) ?? responses[0] ?? noSuchPath
        ),
        Effect.provideService(HttpServerRequest, request.modify({ url }))
      )
    })
  }
}
