/**
 * Finds out whether a node answers, before a request is sent to it.
 *
 * An `HttpClient` does not tell whether a request that timed out was still connecting, and a pooled connection does not notice that
 * its machine is off. Either way, the outcome of a write would be unknown. A preflight changes nothing, so it can have a short
 * timeout, and after its failure the request was certainly not sent.
 */
import * as Effect from "effect/Effect"
import type { HttpClient } from "effect/http/HttpClient"
import type { HttpClientError } from "effect/http/HttpClientError"

/** The timeout of a first preflight, in milliseconds. It includes DNS, TCP and TLS. */
export const timeoutMillis = 1_000

/** Asks the node at `url`, which has no trailing slash. Every status counts, also that of a proxy. */
export const send = (client: HttpClient, url: string): Effect.Effect<void, HttpClientError> =>
  // The connection returns to the pool when the body is read.
  Effect.flatMap(client.get(`${url}/livez`), (response) => Effect.ignore(response.arrayBuffer))
