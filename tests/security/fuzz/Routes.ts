/**
 * Valid and invalid HTTP requests for every route of a node's admin API and key-value API, which
 * `requests.hunt.ts` sends. They are derived from the Schemas of the `HttpApi`s, so a new route or parameter
 * is fuzzed without a change here.
 */
import * as KvHttp from "@effect-raft/kv/KvHttp"
import * as Admin from "@effect-raft/node/Admin"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"
import type * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import type { Request } from "./Apis.ts"
import { brackets, deepArray, type Values } from "./Values.ts"

const endpoints: Array<HttpApiEndpoint.Top> = []
for (const api of [Admin.api, KvHttp.api] as unknown as ReadonlyArray<HttpApi.Top>)
  HttpApi.reflect(api, { onGroup: () => undefined, onEndpoint: ({ endpoint }) => endpoints.push(endpoint) })

/**
 * The number of routes. The hunt compares it with the node's OpenAPI document, and so notices if an API is
 * missing from the list above.
 */
export const routeCount = endpoints.length

/** Returns at most `perRoute` different requests for each route. */
export const derive = (values: Values, perRoute: number): ReadonlyArray<Request> =>
  endpoints.flatMap((endpoint) => values.sample(deriveForRoute(values, endpoint), perRoute))

/**
 * A request has four parts: path, query, headers and body. Each request that this returns varies one of them,
 * and has the first variant of the other three, which is normally valid.
 */
const deriveForRoute = (values: Values, endpoint: HttpApiEndpoint.Top): ReadonlyArray<Request> => {
  const deriveFields = (schema: Schema.Top | undefined) =>
    schema === undefined ? [{}] : deriveEncoded(values, schema).filter(Predicate.isObject)

  const bodies = [...endpoint.payload].flatMap(([type, { schemas }]) =>
    schemas
      .flatMap((schema) => deriveEncoded(values, schema))
      .map((value) => ({ type, body: value instanceof Uint8Array ? value : toJson(value) }))
  )
  // A path has parameters such as ":key", or a wildcard, whose field is named "*".
  const paths = deriveFields(endpoint.params).map((fields) => ({
    path: endpoint.path.replaceAll(/:(\w+)|\*/g, (_, name: string = "*") =>
      encodeURIComponent(toText(fields[name]))
    )
  }))
  const queries = deriveFields(endpoint.query).map((fields) => ({
    query: new URLSearchParams(toTextEntries(fields)).toString()
  }))
  const headers = deriveFields(endpoint.headers).map((fields) => ({
    headers: Object.fromEntries(toTextEntries(fields).filter(([, text]) => isPrintableAscii(text)))
  }))

  const variantsByPart = [paths, queries, headers, bodies]
  const firstVariants = variantsByPart.map((variants) => variants[0])
  const base = Object.assign({ method: endpoint.method, path: endpoint.path }, ...firstVariants) as Request
  const requests = variantsByPart.flat().map((variant): Request => ({ ...base, ...variant }))
  const withoutDuplicates = new Map(requests.map((request) => [toJson(request), request]))
  return [...withoutDuplicates.values()]
}

/** Node's HTTP client throws on many other characters in a header. */
const isPrintableAscii = (text: string): boolean => /^[ -~]*$/.test(text)

/**
 * Inputs in the form in which they are sent. They are derived from both sides of the Schema, because its
 * checks, such as a maximum, are on the decoded side, and its formats are on the encoded side. A decoded
 * value that cannot be encoded is used as it is.
 */
const deriveEncoded = (values: Values, schema: Schema.Top): ReadonlyArray<unknown> => {
  const encode = Schema.encodeUnknownOption(schema as Schema.Codec<unknown>)
  return [
    ...values.derive(schema).map((value) => Option.getOrElse(encode(value), () => value)),
    ...values.derive(Schema.toEncoded(schema))
  ]
}

/** Stands in for `deepArray` while `JSON.stringify` runs, which could overflow the stack on it. */
const deepPlaceholder = "~deep"

const toSerializable = (_key: string, value: unknown) => {
  if (value === deepArray) return deepPlaceholder
  return typeof value === "bigint" ? Number(value) : value
}

/**
 * Like `JSON.stringify`, but works for every input that `Values` derives. A bigint becomes a number,
 * `deepArray` becomes `depth` nested arrays, and a value without JSON, such as `undefined`, becomes "".
 */
export const toJson = (value: unknown, depth = 10_000): string =>
  (JSON.stringify(value, toSerializable) ?? "").replaceAll(`"${deepPlaceholder}"`, () => brackets(depth))

/** Node allows only 16 KiB for the URL and the headers together, so arrays in them are nested less deeply. */
export const depthInUrl = 1000

/** A value as text for a URL or a header. `encodeURIComponent` would throw on a lone surrogate. */
const toText = (value: unknown): string =>
  typeof value === "string" ? value.toWellFormed() : toJson(value, depthInUrl)

const toTextEntries = (fields: object): Array<[string, string]> =>
  Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [[name, toText(value)]]))
