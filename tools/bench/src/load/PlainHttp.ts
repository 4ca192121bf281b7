/**
 * A minimal HTTP client on `node:http`, with one keep-alive connection for each concurrent request. On top of
 * it are the drivers (see `Drivers.ts`) for our HTTP API and for etcd's JSON gateway, so that both are
 * measured through the same client. The PostgreSQL benchmark uses the client too.
 *
 * The overload benchmark uses `overload/HttpUsers.ts` instead, because abandoning many requests costs too
 * much CPU time with `node:http`.
 */
import * as Effect from "effect/Effect"
import * as NodeHttp from "node:http"
import { BenchFailed } from "../Scenario.ts"

/**
 * Returns a function that sends a request to `endpoint` ("host:port"), with `headers` and any extra headers
 * of its own. That function returns the response's body for status 200 and `undefined` for status 404, and
 * fails for any other status. Interrupting a request closes its connection.
 */
export const connect = Effect.fnUntraced(function* (
  endpoint: string,
  headers?: NodeHttp.OutgoingHttpHeaders
) {
  const { hostname, port } = new URL(`http://${endpoint}`)
  const agent = yield* Effect.acquireRelease(
    Effect.sync(() => new NodeHttp.Agent({ keepAlive: true })),
    (opened) => Effect.sync(() => opened.destroy())
  )
  return (
    method: string,
    path: string,
    body?: Uint8Array | string,
    extraHeaders?: NodeHttp.OutgoingHttpHeaders
  ) =>
    Effect.callback<string | undefined, BenchFailed>((resume) => {
      const fail = ({ message }: { readonly message: string }) =>
        resume(Effect.fail(new BenchFailed({ message: `${method} ${path}: ${message}` })))
      const options = {
        agent,
        hostname,
        port,
        method,
        path,
        headers: extraHeaders ? { ...headers, ...extraHeaders } : headers
      }
      const request = NodeHttp.request(options, (response) => {
        let text = ""
        response.setEncoding("latin1").on("data", (chunk: string) => {
          text += chunk
        })
        response.on("error", fail).on("end", () => {
          if (response.statusCode === 200) resume(Effect.succeed(text))
          else if (response.statusCode === 404) resume(Effect.undefined)
          else fail({ message: `status ${response.statusCode}: ${text}` })
        })
      })
      request.on("error", fail).end(body)
      return Effect.sync(() => request.destroy())
    })
})

/** Status 404 is a valid answer to a read, but after a put it means that nothing was written. */
const failIfNotFound = (body: string | undefined) =>
  body === undefined
    ? Effect.fail(new BenchFailed({ message: "A put was answered with 404" }))
    : Effect.succeed(body)

/** The driver for the HTTP API of our key-value store. */
export const makeHttpDriver = (endpoint: string) =>
  Effect.map(connect(endpoint), (send) => ({
    put: (key: string, value: Uint8Array) => Effect.flatMap(send("PUT", `/kv/${key}`, value), failIfNotFound),
    get: (key: string, consistency: string) =>
      send("GET", consistency === "stale" ? `/kv/${key}?consistency=stale` : `/kv/${key}`),
    isNothing: (body: unknown) => body === undefined
  }))

const base64 = (data: Uint8Array | string) => Buffer.from(data).toString("base64")

/** The driver for etcd's JSON gateway, which takes keys and values in base64. */
export const makeGatewayDriver = (endpoint: string) =>
  Effect.map(connect(endpoint), (send) => ({
    put: (key: string, value: Uint8Array) =>
      Effect.flatMap(
        send("POST", "/v3/kv/put", JSON.stringify({ key: base64(key), value: base64(value) })),
        failIfNotFound
      ),
    get: (key: string, consistency: string) =>
      Effect.map(
        send(
          "POST",
          "/v3/kv/range",
          JSON.stringify({ key: base64(key), serializable: consistency === "stale" })
        ),
        // For a missing key, the gateway answers with status 200 and leaves out the field `kvs`.
        (body) => (body?.includes('"kvs"') === true ? body : undefined)
      ),
    isNothing: (body: unknown) => body === undefined
  }))
