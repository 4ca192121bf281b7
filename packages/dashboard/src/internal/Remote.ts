/**
 * Requests to other nodes, for a page that may only ask the server from which it came.
 */
import { clusterHeader, preflight } from "@effect-raft/node/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import type { HttpMethod } from "effect/http/HttpMethod"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { Refusal } from "./Contract.ts"
import { Report, reportsPath } from "./Report.ts"

const decodeReport = Schema.decodeEffect(Schema.fromJsonString(Report))

/**
 * The URL of a path at a node. That of the node is as its operator has written it, and may end with a slash.
 */
const urlAt = (node: string, path: string): string => node.replace(/\/+$/, "") + path

/** The reports of the node whose HTTP API has this URL, as long as it answers. */
export const reports = (url: string) =>
  HttpClient.get(urlAt(url, reportsPath)).pipe(
    Effect.flatMap(HttpClientResponse.filterStatusOk),
    Effect.map(({ stream }) => stream),
    Stream.unwrap,
    Stream.decodeText,
    Stream.splitLines,
    Stream.mapEffect((line) => decodeReport(line))
  )

/**
 * The headers of the admin API and the store's routes. All others belong to one connection, or to the
 * server's own name.
 */
const requestHeaders = ["accept", "authorization", "content-type", "if-match", "if-none-match", clusterHeader]
const responseHeaders = [
  "content-type",
  "create-revision",
  "etag",
  "lease",
  "retry-after",
  "version",
  "www-authenticate",
  clusterHeader
]

const pick = (
  headers: Readonly<Record<string, string | undefined>>,
  names: ReadonlyArray<string>
): Record<string, string> =>
  Object.fromEntries(
    names.flatMap((name) => {
      const value = headers[name]
      return value === undefined ? [] : [[name, value]]
    })
  )

/** Sends the request to `path` at another node, and its answer to the client, both at most until `ended`. */
export const passOn = (
  { headers, method }: HttpServerRequest.HttpServerRequest,
  node: string,
  path: string,
  body: HttpBody.HttpBody,
  ended: Effect.Effect<void>
): Effect.Effect<HttpServerResponse.HttpServerResponse, never, HttpClient.HttpClient> => {
  const noAnswer = (detail: string, outcome: Refusal["outcome"]) =>
    unreachable(`${new URL(node).origin} does not answer${detail}`, outcome)
  const outcome = isRead(method) ? "none" : "unknown"
  const send = HttpClient.execute(
    // The router knows no other methods.
    HttpClientRequest.make(method as HttpMethod)(urlAt(node, path), {
      headers: pick(headers, requestHeaders),
      body
    })
  ).pipe(
    Effect.map((answer) =>
      HttpServerResponse.stream(bodyOf(answer, ended), {
        status: answer.status,
        headers: { ...pick(answer.headers, responseHeaders), "cache-control": "no-store" }
      })
    ),
    Effect.catch(({ message }) => Effect.succeed(noAnswer(`: ${message}`, outcome))),
    Effect.raceFirst(Effect.map(ended, () => noAnswer("", outcome)))
  )
  if (isRead(method)) return send
  return Effect.flatMap(HttpClient.HttpClient, (client) => preflight(client, urlAt(node, ""))).pipe(
    // Longer than that of a client, because there is no second attempt.
    Effect.timeout("3 seconds"),
    Effect.matchEffect({
      onSuccess: () => send,
      onFailure: ({ message }) => Effect.succeed(noAnswer(`: ${message}`, "none"))
    })
  )
}

/** Whether a request changes nothing. */
export const isRead = (method: string): boolean => method === "GET" || method === "HEAD"

/**
 * An answer such as 204 has no body, which is not an error here. Other answers must not look complete if they
 * are not.
 */
const bodyOf = ({ stream }: HttpClientResponse.HttpClientResponse, ended: Effect.Effect<void>) =>
  stream.pipe(
    Stream.interruptWhen(Effect.andThen(ended, Effect.fail({ reason: { _tag: "Incomplete" } } as const))),
    Stream.catchIf(
      ({ reason }) => reason._tag === "EmptyBodyError",
      () => Stream.empty
    )
  )

export const unreachableStatus = 502

export const unreachable = (
  message: string,
  outcome: Refusal["outcome"]
): HttpServerResponse.HttpServerResponse =>
  HttpServerResponse.jsonUnsafe({ error: "Unreachable", message, outcome } satisfies Refusal, {
    status: unreachableStatus
  })
