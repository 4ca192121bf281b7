/**
 * Plain HTTP requests to real nodes, as `curl` would send them: to read and write keys of the key-value
 * store, and to wait until a node is ready. Except in `request` and `awaitListening`, `url` is a server's
 * base URL, without a path.
 *
 * The functions that wait have no time limit of their own, so the test's timeout ends them.
 */
import type * as Admin from "@effect-raft/node/Admin"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { until } from "./Command.ts"

export interface Answer {
  readonly status: number
  readonly bytes: Buffer
  readonly text: string
  readonly etag: string | null
}

/** Far longer than any answer takes, also on a busy host. */
const timeoutMillis = 60_000

/** The pause before a request is repeated. */
const retryDelayMillis = 50

/** The header without which a node without TLS refuses its routes for data (`NodeHttp.Rules.needsHeader`). */
export const requestHeader = { "raft-request": "1" }

/**
 * Sends one request with `requestHeader`, and returns the answer, whatever its status. Fails if no answer
 * arrives.
 */
export const request = (
  method: "GET" | "POST" | "PUT",
  url: string,
  body?: Uint8Array<ArrayBuffer> | string,
  headers: Readonly<Record<string, string>> = {}
): Effect.Effect<Answer, Error> =>
  Effect.tryPromise({
    try: async () => {
      const signal = AbortSignal.timeout(timeoutMillis)
      const response = await fetch(url, {
        method,
        headers: { ...requestHeader, ...headers },
        signal,
        ...(body === undefined ? {} : { body })
      })
      const bytes = Buffer.from(await response.arrayBuffer())
      const etag = response.headers.get("etag")
      return { status: response.status, bytes, text: bytes.toString("utf8"), etag }
    },
    catch: (error) => new Error(`${method} ${url} had no answer: ${String(error)}`)
  })

/**
 * Starts a guest session at the shop, which is the application that `effect-raft init` creates. Returns a
 * function that holds a seat as that guest, and returns the answer as `<status> <body>`.
 */
export const logInToShop = (url: string) =>
  Effect.promise(async () => {
    const session = await fetch(`${url}/session`, { method: "PUT" })
    // The cookie's attributes, which follow the first semicolon, are not sent back.
    const cookie = session.headers.get("set-cookie")!.split(";")[0]!
    const headers = { "content-type": "application/json", cookie }
    return (seat: string) =>
      Effect.promise(async () => {
        const response = await fetch(`${url}/shop/Hold`, {
          method: "POST",
          headers,
          body: JSON.stringify({ seat })
        })
        return `${response.status} ${await response.text()}`
      })
  })

/** Waits until a GET of this URL gets an answer, with any status. */
export const awaitListening = (url: string): Effect.Effect<void> =>
  until(Effect.isSuccess(request("GET", url)))

/** Waits until a node knows a leader and has caught up. The node must already be listening, or this fails. */
export const awaitReady = (url: string): Effect.Effect<void, Error> =>
  until(Effect.map(request("GET", `${url}/readyz`), ({ status }) => status !== 503))

/** Sends one request for a key, as soon as the node is ready. */
export const requestKey = (
  method: "GET" | "PUT",
  url: string,
  key: string,
  body?: Uint8Array<ArrayBuffer> | string
) => Effect.andThen(awaitReady(url), request(method, `${url}/kv/${key}`, body))

/** The revision in the answer to a PUT. Fails if the write has not succeeded. */
const parseRevision = ({ status, text }: Answer): Effect.Effect<number, Error> =>
  status === 200
    ? Effect.succeed((JSON.parse(text) as { readonly revision: number }).revision)
    : Effect.fail(new Error(`PUT answered ${status}: ${text}`))

/**
 * Writes a value as soon as the node is ready, and returns its revision. It does not retry a failed write.
 */
export const put = (url: string, key: string, value: string): Effect.Effect<number, Error> =>
  Effect.flatMap(requestKey("PUT", url, key, value), parseRevision)

/**
 * Waits until the leader has had an acknowledgement from the new learner at `url`, without which it refuses
 * to promote that learner. To find out, this writes a key and reads it at the learner: the leader sends the
 * learner a further write only after its first acknowledgement.
 */
export const awaitReplicating = (url: string): Effect.Effect<void, Error> =>
  Effect.asVoid(Effect.andThen(put(url, "replicated", ""), requestKey("GET", url, "replicated")))

/**
 * Waits until the leader at `url` would promote this learner. It is not enough that the learner is ready and
 * has the whole log. Its state must also have passed the start check (docs/decisions/start-check.md), which
 * the leader learns only from a later reply. Until then, the leader shows the learner's `appliedIndex` as 0.
 */
export const awaitPromotable = (url: string, learner: string): Effect.Effect<void, Error> =>
  request("GET", `${url}/status`).pipe(
    Effect.map(({ text }) => JSON.parse(text) as Admin.Status),
    Effect.repeat({
      until: ({ lastIndex, peers }) =>
        peers.some(
          (peer) => peer.nodeId === learner && peer.matchIndex === lastIndex && peer.appliedIndex > 0
        ),
      schedule: Schedule.spaced(retryDelayMillis)
    }),
    Effect.asVoid
  )

/**
 * Writes a value and returns its revision. Repeats the request as long as the node answers that the write was
 * not executed (503), or that its outcome is unknown (504), up to 1,000 times.
 *
 * Use it only in a test that has killed, stalled or cut off a node that may have been the leader. Anywhere
 * else, the retries would hide a bug.
 */
export const putDuringFault = (url: string, key: string, value: string): Effect.Effect<number, Error> =>
  request("PUT", `${url}/kv/${key}`, value).pipe(
    Effect.repeat({
      while: ({ status }) => status === 503 || status === 504,
      schedule: Schedule.spaced(retryDelayMillis),
      times: 1_000
    }),
    Effect.flatMap(parseRevision)
  )
