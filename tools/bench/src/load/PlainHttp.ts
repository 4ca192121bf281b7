/**
 * Our HTTP API and etcd's JSON gateway through the same client: `node:http`, with a connection for each
 * caller. It is too expensive for callers that give up in a spike, so those are in `overload/HttpUsers.ts`.
 */
import * as Effect from "effect/Effect"
import * as NodeHttp from "node:http"
import { BenchFailed } from "../Scenario.ts"

/**
 * Returns a function that sends a request, and returns the body of the response; `undefined` for a 404. An
 * interrupted request hangs up.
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
  return (method: string, path: string, body?: Uint8Array | string, more?: NodeHttp.OutgoingHttpHeaders) =>
    Effect.callback<string | undefined, BenchFailed>((resume) => {
      const fail = ({ message }: { readonly message: string }) =>
        resume(Effect.fail(new BenchFailed({ message: `${method} ${path}: ${message}` })))
      const options = {
        agent,
        hostname,
        port,
        method,
        path,
        headers: more ? { ...headers, ...more } : headers
      }
      const request = NodeHttp.request(options, (response) => {
        let text = ""
        response.setEncoding("latin1").on("data", (part: string) => (text += part))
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

const written = (body: string | undefined) =>
  body === undefined
    ? Effect.fail(new BenchFailed({ message: "A put was answered with 404" }))
    : Effect.succeed(body)

export const ours = (endpoint: string) =>
  Effect.map(connect(endpoint), (send) => ({
    put: (key: string, value: Uint8Array) => Effect.flatMap(send("PUT", `/kv/${key}`, value), written),
    get: (key: string, consistency: string) =>
      send("GET", consistency === "stale" ? `/kv/${key}?consistency=stale` : `/kv/${key}`),
    isNothing: (body: unknown) => body === undefined
  }))

const base64 = (data: Uint8Array | string) => Buffer.from(data).toString("base64")

export const gateway = (endpoint: string) =>
  Effect.map(connect(endpoint), (send) => ({
    put: (key: string, value: Uint8Array) =>
      Effect.flatMap(
        send("POST", "/v3/kv/put", JSON.stringify({ key: base64(key), value: base64(value) })),
        written
      ),
    get: (key: string, consistency: string) =>
      Effect.map(
        send(
          "POST",
          "/v3/kv/range",
          JSON.stringify({ key: base64(key), serializable: consistency === "stale" })
        ),
        (body) => (body?.includes('"kvs"') === true ? body : undefined)
      ),
    isNothing: (body: unknown) => body === undefined
  }))
