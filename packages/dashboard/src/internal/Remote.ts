/**
 * The HTTP requests that a dashboard's server sends to nodes: it reads their reports, and forwards requests
 * of the page to them. The page cannot ask them itself, because the browser lets it send requests only to the
 * server that it came from.
 *
 * If a node does not answer a forwarded request, the client gets the status 502. The `outcome` in its body is
 * `none` if the request has had no effect, and `unknown` if it may have had one.
 */
import { clusterHeader, preflight, requestHeader } from "@effect-raft/node/unstable"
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

/** Appends a path to a node's URL. An operator has written that URL, so it may end with a slash. */
const urlAt = (nodeUrl: string, path: string): string => nodeUrl.replace(/\/+$/, "") + path

/** Streams the reports of the node whose HTTP API has this URL, until the connection ends or fails. */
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
 * The headers that are forwarded, in each direction: those that the admin API and the routes of the key-value
 * store use. Others, such as `connection` and `host`, apply only between the client and this server.
 */
const requestHeaders = [
  "accept",
  "authorization",
  "content-type",
  "if-match",
  "if-none-match",
  clusterHeader,
  requestHeader
]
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

const pickHeaders = (
  headers: Readonly<Record<string, string | undefined>>,
  names: ReadonlyArray<string>
): Record<string, string> =>
  Object.fromEntries(
    names.flatMap((name) => {
      const value = headers[name]
      return value === undefined ? [] : [[name, value]]
    })
  )

/**
 * Forwards a request, with this `body`, to `path` at a node, and returns a response that streams the node's
 * answer.
 *
 * The caller sets the time limit with `giveUp`. If that effect completes before the node has answered, the
 * response is a 502. If it completes while the answer is being streamed, the stream fails. The check that
 * precedes a write does not watch `giveUp`, and has its own timeout.
 */
export const passOn = (
  { headers, method }: HttpServerRequest.HttpServerRequest,
  nodeUrl: string,
  path: string,
  body: HttpBody.HttpBody,
  giveUp: Effect.Effect<void>
): Effect.Effect<HttpServerResponse.HttpServerResponse, never, HttpClient.HttpClient> => {
  const noAnswer = (detail: string, outcome: Refusal["outcome"]) =>
    unreachable(`${new URL(nodeUrl).origin} does not answer${detail}`, outcome)
  const outcomeOnceSent = isRead(method) ? "none" : "unknown"
  // The cast is safe, because the router passes only the methods of `HttpMethod` to a handler.
  const request = HttpClientRequest.make(method as HttpMethod)(urlAt(nodeUrl, path), {
    headers: pickHeaders(headers, requestHeaders),
    body
  })
  const send = HttpClient.execute(request).pipe(
    Effect.map((answer) =>
      HttpServerResponse.stream(streamBody(answer, giveUp), {
        status: answer.status,
        headers: { ...pickHeaders(answer.headers, responseHeaders), "cache-control": "no-store" }
      })
    ),
    Effect.catch(({ message }) => Effect.succeed(noAnswer(`: ${message}`, outcomeOnceSent))),
    Effect.raceFirst(Effect.map(giveUp, () => noAnswer("", outcomeOnceSent)))
  )
  if (isRead(method)) return send

  // A write to a host that is switched off would time out with an unknown outcome. So first check with a
  // harmless request that the node answers. If not, the write is never sent, so its outcome is `none`.
  return Effect.flatMap(HttpClient.HttpClient, (client) => preflight(client, urlAt(nodeUrl, ""))).pipe(
    // Our API clients start with a shorter timeout for this check, but here there is no second attempt.
    Effect.timeout("3 seconds"),
    Effect.matchEffect({
      onSuccess: () => send,
      onFailure: ({ message }) => Effect.succeed(noAnswer(`: ${message}`, "none"))
    })
  )
}

/** Whether a request with this method changes nothing. */
export const isRead = (method: string): boolean => method === "GET" || method === "HEAD"

/** Streams the body of a node's answer, until `giveUp` completes. */
const streamBody = ({ stream }: HttpClientResponse.HttpClientResponse, giveUp: Effect.Effect<void>) =>
  stream.pipe(
    // Fail instead of just ending, or the client would take a truncated body for a complete one.
    Stream.interruptWhen(Effect.andThen(giveUp, Effect.fail({ reason: { _tag: "Incomplete" } } as const))),
    // An answer such as 204 has no body. The HTTP client reports that as an error, but here it is normal.
    Stream.catchIf(
      ({ reason }) => reason._tag === "EmptyBodyError",
      () => Stream.empty
    )
  )

export const unreachableStatus = 502

/** The response to a request that could not be forwarded, or that the node has not answered. */
export const unreachable = (
  message: string,
  outcome: Refusal["outcome"]
): HttpServerResponse.HttpServerResponse =>
  HttpServerResponse.jsonUnsafe({ error: "Unreachable", message, outcome } satisfies Refusal, {
    status: unreachableStatus
  })
