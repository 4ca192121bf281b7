/**
 * Adds the routes `/openapi.json` and `/docs`, which describe all APIs of the server. Their contents are made
 * only when they are first requested, because layers add APIs after the server has started, and because the
 * page's scripts take 2 MB.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Scope from "effect/Scope"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiSwagger from "effect/http-api/HttpApiSwagger"
import * as OpenApi from "effect/http-api/OpenApi"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { requestHeader } from "../admin/Endpoint.ts"
import type * as RouteTable from "./RouteTable.ts"

export const addDocs = Effect.fnUntraced(function* (table: RouteTable.RouteTable, title: string) {
  const scope = yield* Effect.scope
  /**
   * Runs `make` on the merged APIs, and keeps its result until another API is added. APIs are never removed.
   */
  const cachePerApis = <A, E>(make: (api: HttpApi.Top) => Effect.Effect<A, E>) => {
    let cached: { readonly apiCount: number; readonly value: A } | undefined
    return Effect.suspend(() => {
      const apiCount = table.apis.length
      if (cached?.apiCount === apiCount) return Effect.succeed(cached.value)
      return Effect.map(make(mergeApis(table, title)), (value) => {
        cached = { apiCount, value }
        return value
      })
    })
  }
  const specResponse = cachePerApis((api) =>
    Effect.sync(() => HttpServerResponse.jsonUnsafe(OpenApi.fromApi(api)))
  )
  // What is cached here is not a response, but the handler that serves the page. `flatten` runs it.
  const pageHandler = cachePerApis((api) =>
    Scope.provide(HttpRouter.toHttpEffect(HttpApiSwagger.layer(api)), scope)
  )
  yield* table.add(HttpRouter.route("GET", "/openapi.json", specResponse), { access: "open" })
  yield* table.add(HttpRouter.route("GET", "/docs", Effect.flatten(pageHandler)), { access: "open" })
})

/** Combines the groups of all APIs into one API, for the documentation. */
const mergeApis = (table: RouteTable.RouteTable, title: string): HttpApi.Top => {
  const { apis } = table
  // The admin API was added first. Reverse the order, so that the application's own APIs are at the top.
  const groups = apis.toReversed().flatMap((api) => Object.values(api.groups))
  const merged = groups.reduce((api, group) => api.add(group), HttpApi.make("node") as unknown as HttpApi.Top)
  const descriptions = apis.flatMap(
    ({ annotations }) => Context.getOrUndefined(annotations, OpenApi.Description) ?? []
  )
  return merged.annotateMerge(
    OpenApi.annotations({
      title,
      version: "1.0.0",
      description: descriptions.join(" "),
      transform: (generated) => {
        const spec = generated as OpenApi.OpenAPISpec
        return {
          ...spec,
          paths: addHeaders(spec.paths, table),
          components: dropEmptySchemes(spec.components)
        }
      }
    })
  )
}

const headerParameter: OpenApi.OpenAPISpecParameter = {
  name: requestHeader,
  in: "header",
  description: "Needed without TLS, so that a URL alone cannot reach the data",
  required: true,
  schema: { type: "string", default: "1" }
}

/**
 * Adds the header to each operation whose route has the rule `needsHeader`, so that the page's "Try it out"
 * and generated clients send it. A placeholder such as `{id}` finds its route like any value would.
 */
const addHeaders = (paths: OpenApi.OpenAPISpecPaths, table: RouteTable.RouteTable) =>
  Record.map(paths, (operations, path) =>
    Record.map(operations as Record<string, OpenApi.OpenAPISpecOperation>, (operation, method) =>
      table.find(method.toUpperCase(), path)?.needsHeader === true
        ? { ...operation, parameters: [...operation.parameters, headerParameter] }
        : operation
    )
  )

/** The page shows a login whenever there is a list of security schemes, even an empty one. */
const dropEmptySchemes = (components: OpenApi.OpenAPISpec["components"]) =>
  Object.keys(components.securitySchemes).length > 0 ? components : { schemas: components.schemas }
