/**
 * A user of the dashboard, without a browser. A visitor sends the requests of the page, with the headers and
 * the certificate that a browser would add. Its connections close with the Scope.
 */
import * as NodeHttpClient from "@effect-raft/node/internal/http/HttpClient"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as DashboardClient from "../support/DashboardClient.ts"
import { requestHeader } from "../support/Http.ts"

export interface Options {
  readonly tls?: Files
  /** The host and port in the address bar, as if that name resolved to the URL's address. */
  readonly host?: string
  /** The site from which the requests come. By default, that is the dashboard's own. */
  readonly origin?: string
}

/** `url` is the address of the page, without the final slash. */
export const make = Effect.fnUntraced(function* (url: string, options: Options = {}) {
  const { host = new URL(url).host, origin = `${new URL(url).protocol}//${host}`, tls } = options
  // This client uses `node:http`, because `fetch` does not let its caller set the Host header.
  const services = yield* Layer.build(Layer.fresh(NodeHttpClient.layer(tls)))
  const client = Context.get(services, HttpClient.HttpClient).pipe(
    HttpClient.mapRequest(HttpClientRequest.setHeaders({ host, origin }))
  )
  const send = Effect.fnUntraced(function* (request: HttpClientRequest.HttpClientRequest) {
    const response = yield* client.execute(HttpClientRequest.setHeaders(request, requestHeader))
    return { status: response.status, text: yield* response.text }
  })
  return {
    /** Waits for the end of the answer, so it does not suit a stream. */
    get: (path: string) => send(HttpClientRequest.get(url + path)),
    post: (path: string, body: unknown) =>
      send(HttpClientRequest.post(url + path, { body: HttpBody.jsonUnsafe(body) })),
    /** Sends the request of the button "Save". */
    save: (key: string, value: string) =>
      send(HttpClientRequest.put(`${url}/kv/${key}`, { body: HttpBody.uint8Array(Buffer.from(value)) })),
    /** Opens the stream of events that keeps the page up to date. */
    openEvents: DashboardClient.open(url, Layer.succeed(HttpClient.HttpClient, client))
  }
})
