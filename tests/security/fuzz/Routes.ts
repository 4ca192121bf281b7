/** Requests for every route of a node, derived from the Schemas of its `HttpApi`s. */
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

/** For a comparison with the node's OpenAPI document, which shows if an API is missing above. */
export const count = endpoints.length

/** At most `perRoute` requests for each route. Each varies one part: path, query, headers or body. */
export const derive = (values: Values, perRoute: number): ReadonlyArray<Request> =>
  endpoints.flatMap(({ headers, method, params, path, payload, query }) => {
    const records = (schema: Schema.Top | undefined) =>
      schema === undefined ? [{}] : onTheWire(values, schema).filter(Predicate.isObject)
    const bodies = [...payload].flatMap(([type, { schemas }]) =>
      schemas
        .flatMap((schema) => onTheWire(values, schema))
        .map((value) => ({ type, body: value instanceof Uint8Array ? value : toJson(value) }))
    )
    const parts = [
      records(params).map((fields) => ({
        path: path.replaceAll(/:(\w+)|\*/g, (_, name: string = "*") =>
          encodeURIComponent(toText(fields[name]))
        )
      })),
      records(query).map((fields) => ({ query: new URLSearchParams(toTexts(fields)).toString() })),
      records(headers).map((fields) => ({
        headers: Object.fromEntries(toTexts(fields).filter(([, text]) => /^[ -~]*$/.test(text)))
      })),
      bodies
    ]
    const base = Object.assign({ method, path }, ...parts.map(([valid]) => valid)) as Request
    const all = parts.flat().map((part): Request => ({ ...base, ...part }))
    return values.sample([...new Map(all.map((request) => [toJson(request), request])).values()], perRoute)
  })

/** The checks are on the decoded side of a Schema, and the formats on the encoded side. */
const onTheWire = (values: Values, schema: Schema.Top): ReadonlyArray<unknown> => {
  const encode = Schema.encodeUnknownOption(schema as Schema.Codec<unknown>)
  return [
    ...values.derive(schema).map((value) => Option.getOrElse(encode(value), () => value)),
    ...values.derive(Schema.toEncoded(schema))
  ]
}

const replace = (_: string, part: unknown) => {
  if (part === deepArray) return "~deep"
  return typeof part === "bigint" ? Number(part) : part
}

export const toJson = (value: unknown, depth = 10_000): string =>
  (JSON.stringify(value, replace) ?? "").replaceAll('"~deep"', () => brackets(depth))

/** A URL and the headers may have only 16 KiB. */
const toText = (value: unknown): string =>
  typeof value === "string" ? value.toWellFormed() : toJson(value, 1000)

const toTexts = (fields: object): Array<[string, string]> =>
  Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [[name, toText(value)]]))
