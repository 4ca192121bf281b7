/**
 * The routes of a server with their rules. One lookup returns the rules together with the handler, so no
 * spelling of a path can get the rules of one route and the handler of another.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as HttpApi from "effect/http-api/HttpApi"
import * as FindMyWay from "effect/http/FindMyWay"
import * as HttpRouter from "effect/http/HttpRouter"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { HttpServerResponse } from "effect/http/HttpServerResponse"
import * as Rules from "./Rules.ts"

const config = {
  // Node's limit for all headers, including the URL.
  maxParamLength: 16 * 1024,
  caseSensitive: true,
  ignoreDuplicateSlashes: false,
  ignoreTrailingSlash: false,
  useSemicolonDelimiter: false
} as const

const methods = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"] as const

const makeRouter = Effect.provideService(HttpRouter.make, HttpRouter.RouterConfig, config)

export interface Entry extends Partial<Rules.Rules> {
  readonly handle: Effect.Effect<HttpServerResponse, unknown, HttpServerRequest | Scope.Scope>
}

export type RouteTable = Effect.Success<typeof make>

export const make = Effect.gen(function* () {
  const base = yield* makeRouter
  const table = FindMyWay.make<Entry>(config)
  /** The paths before parameters with `RestOfPath`. */
  const prefixes: Array<string> = []
  const apis: Array<HttpApi.Top> = []

  const add = (route: HttpRouter.Route<unknown>, rules: Partial<Rules.Rules> = {}): Effect.Effect<void> =>
    Effect.flatMap(makeRouter, (router) => {
      if (rules.role === "anyone" && rules.access !== "open") return Effect.die(mustBeOpen(keyOf(route)))
      // A router of its own gives the handler its parameters.
      table.on(route.method === "*" ? methods : route.method, route.path, {
        ...rules,
        handle: router.asHttpEffect()
      })
      // The requirement only tracks the route's errors, which the server turns into responses.
      return router.addAll([route]) as Effect.Effect<void>
    })

  /** Records an API, and returns the router with which `HttpApiBuilder` adds its routes. */
  const routerFor = (api: HttpApi.Top): HttpRouter.HttpRouter => {
    const rules = new Map<string, Rules.Rules>()
    HttpApi.reflect(api, {
      onGroup: () => undefined,
      onEndpoint: ({ endpoint, mergedAnnotations }) => {
        rules.set(keyOf(endpoint), Rules.ofEndpoint(endpoint, mergedAnnotations))
        if (Context.getOrUndefined(mergedAnnotations, Rules.RestOfPath) === true)
          prefixes.push(endpoint.path.slice(0, endpoint.path.indexOf(":")))
      }
    })
    apis.push(api)
    return {
      ...base,
      addAll: (routes) =>
        Effect.forEach(
          routes as ReadonlyArray<unknown> as ReadonlyArray<HttpRouter.Route<unknown>>,
          (route) =>
            rules.has(keyOf(route))
              ? add(route, rules.get(keyOf(route)))
              : Effect.die(new Error(`${keyOf(route)} is not an endpoint of the API, so it has no rules`)),
          { discard: true }
        )
    }
  }

  /** The path that the router gets; `undefined` if it is not percent-encoded UTF-8. */
  const canonical = (path: string): string | undefined => {
    const prefix = prefixes.find((candidate) => path.startsWith(candidate))
    const decoded = decode(path.slice(prefix?.length))
    if (decoded === undefined) return undefined
    return prefix === undefined ? path : prefix + encodeURIComponent(decoded)
  }

  /** The route for a canonical path; `undefined` if there is none. */
  const find = (method: string, path: string): (Entry & Rules.Rules) | undefined => {
    const found = table.find(method, path) ?? (method === "HEAD" ? table.find("GET", path) : undefined)
    return found && { ...Rules.defaultsOf(method), ...found.handler }
  }

  return {
    add,
    routerFor,
    canonical,
    find,
    apis,
    methodsAt: (path: string): ReadonlyArray<string> =>
      methods.filter((method) => find(method, path) !== undefined)
  }
})

const mustBeOpen = (route: string) =>
  new Error(
    `${route}: the role "anyone" lets in strangers, so it needs the access "open", with which the handler calls ` +
      'state machines as an operator. Set that access, or use the role "reader" to have callers checked'
  )

/**
 * `HttpApiBuilder` doubles colons that do not begin a parameter, and ends a parameter before a suffix with a
 * pattern.
 */
const keyOf = ({ method, path }: { readonly method: string; readonly path: string }): string =>
  `${method} ${path.replaceAll("::", ":").replaceAll("(.*?)", "")}`

export const pathOf = (url: string): string => url.slice(0, url.search(/[?#]|$/))

/** `undefined` if the text is not percent-encoded UTF-8. */
export const decode = (raw: string): string | undefined => {
  try {
    return decodeURIComponent(raw)
  } catch {
    return undefined
  }
}
