/**
 * `/openapi.json` and the page at `/docs`, for all APIs of a server. They are made at the first request: layers add APIs
 * after the server has started, and the page's scripts take 2 MB.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiSwagger from "effect/http-api/HttpApiSwagger"
import * as OpenApi from "effect/http-api/OpenApi"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { RouteTable } from "../http/RouteTable.ts"

export const add = Effect.fnUntraced(function* (table: RouteTable, machineName: string) {
  const scope = yield* Effect.scope
  /** Keeps the result until another API is added. */
  const cached = <A, E>(make: (api: HttpApi.Top) => Effect.Effect<A, E>) => {
    let last: { readonly apis: number; readonly value: A } | undefined
    return Effect.suspend(() => {
      const apis = table.apis.length
      if (last?.apis === apis) return Effect.succeed(last.value)
      return Effect.map(make(merge(table.apis, machineName)), (value) => (last = { apis, value }).value)
    })
  }
  const spec = cached((api) => Effect.sync(() => HttpServerResponse.jsonUnsafe(OpenApi.fromApi(api))))
  const page = cached((api) => Scope.provide(HttpRouter.toHttpEffect(HttpApiSwagger.layer(api)), scope))
  yield* table.add(HttpRouter.route("GET", "/openapi.json", spec), { access: "open" })
  yield* table.add(HttpRouter.route("GET", "/docs", Effect.flatten(page)), { access: "open" })
})

/** The application's APIs come first. */
const merge = (apis: ReadonlyArray<HttpApi.Top>, machineName: string): HttpApi.Top =>
  apis
    .toReversed()
    .flatMap(({ groups }) => Object.values(groups))
    .reduce((merged, group) => merged.add(group), HttpApi.make("node") as unknown as HttpApi.Top)
    .annotateMerge(
      OpenApi.annotations({
        title: machineName,
        version: "1.0.0",
        description: apis
          .flatMap(({ annotations }) => Context.getOrUndefined(annotations, OpenApi.Description) ?? [])
          .join(" "),
        // With a list of security schemes, even an empty one, the page shows a login.
        transform: (spec) => {
          const { schemas, securitySchemes } = (spec as OpenApi.OpenAPISpec).components
          return Object.keys(securitySchemes).length > 0 ? spec : { ...spec, components: { schemas } }
        }
      })
    )
