/** Nodes that answer by a script, and the answers that nodes give. */
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientError from "effect/http/HttpClientError"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as KeyCodecs from "../../src/internal/machine/KeyCodecs.ts"
import * as Fixture from "./Fixture.ts"

export type Reply =
  | Response
  | { readonly transport: object }
  | { readonly afterMillis: number; readonly reply: () => Response }
  | "silence"

/**
 * Nodes that return the answers of the script, one for each request other than a preflight. `latencies` delays the preflights of a
 * node, in milliseconds; `Infinity` is a machine that is off.
 */
export const scripted = (script: ReadonlyArray<Reply>, latencies = new Map<string, number>()) => {
  const asked: Array<string> = []
  const preflights: Array<string> = []
  const requests: Array<{ readonly path: string; readonly authorization: string | undefined }> = []
  const client = HttpClient.make((request, url) => {
    const latency = latencies.get(url.origin)
    if (latency === Infinity) return Effect.never
    if (url.pathname.endsWith("/livez")) {
      preflights.push(url.origin)
      // Read without a promise, for which a TestClock would not wait.
      const alive = Effect.succeed(
        Object.defineProperty(HttpClientResponse.fromWeb(request, new Response()), "arrayBuffer", {
          value: Effect.succeed(new ArrayBuffer(0))
        })
      )
      return latency === undefined ? alive : Effect.delay(alive, latency)
    }
    const next = script[asked.length]
    asked.push(`${url.pathname.split("/").at(-1)} ${url.origin}`)
    requests.push({ path: url.pathname, authorization: request.headers["authorization"] })
    if (next === undefined) return Effect.die(new Error("asked more often than the script says"))
    if (next === "silence") return Effect.never
    if ("afterMillis" in next)
      return Effect.sync(() => HttpClientResponse.fromWeb(request, next.reply())).pipe(
        Effect.delay(next.afterMillis)
      )
    return next instanceof Response
      ? Effect.succeed(HttpClientResponse.fromWeb(request, next))
      : Effect.fail(
          new HttpClientError.HttpClientError({
            reason: new HttpClientError.TransportError({ request, cause: next.transport })
          })
        )
  })
  return { asked, preflights, requests, layer: Layer.succeed(HttpClient.HttpClient, client) }
}

export const json = (status: number, body: object, headers: Record<string, string> = {}): Response =>
  new Response(JSON.stringify(body), { status, headers: { "content-type": "application/json", ...headers } })

export const binary = (bytes: Uint8Array): Response =>
  new Response(bytes.slice(), { headers: { "content-type": "application/octet-stream" } })

/** The reply to a command, or its error. */
export const reply = (tag: string, value: unknown): Response =>
  binary(Fixture.machine.reply.encode({ version: 0, tag, value, isError: value instanceof Error }))

export const written = (): Response => reply("Put", 7)
export const atRevision = (revision: number): Response =>
  binary(BinaryCodec.fromSchema(Schema.Natural).encode(revision))
export const unavailable = (): Response =>
  json(503, { error: "Unavailable", message: "no leader", outcome: "none", reason: "NoLeader" })
export const unknown = (): Response =>
  json(504, { error: "OutcomeUnknown", message: "lost", outcome: "unknown", index: 9, term: 2 })
const entry = {
  key: "a",
  value: new TextEncoder().encode("value"),
  revision: 7,
  createRevision: 5,
  version: 2,
  lease: null
}
export const found = (): Response => binary(KeyCodecs.entry.encode(entry))
export const refusedConnection: Reply = {
  transport: Object.assign(new TypeError("fetch failed"), {
    cause: Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED", syscall: "connect" })
  })
}
export const brokenConnection: Reply = {
  transport: Object.assign(new TypeError("fetch failed"), {
    cause: Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET", syscall: "read" })
  })
}
