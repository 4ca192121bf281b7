/** Plain HTTP requests to a node, as `curl` sends them. */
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

/** Far longer than any answer takes, also on a busy machine. */
const timeoutMillis = 60_000

/** One request. */
export const request = (
  method: "GET" | "POST" | "PUT",
  url: string,
  body?: Uint8Array<ArrayBuffer> | string,
  headers: Readonly<Record<string, string>> = {}
): Effect.Effect<Answer, Error> =>
  Effect.tryPromise({
    try: async () => {
      const signal = AbortSignal.timeout(timeoutMillis)
      const response = await fetch(url, { method, headers, signal, ...(body === undefined ? {} : { body }) })
      const bytes = Buffer.from(await response.arrayBuffer())
      const etag = response.headers.get("etag")
      return { status: response.status, bytes, text: bytes.toString("utf8"), etag }
    },
    catch: (error) => new Error(`${method} ${url} had no answer: ${String(error)}`)
  })

/**
 * Starts a guest session at the shop of `effect-raft init`, and returns a function that holds a seat as that
 * guest.
 */
export const logInToShop = (url: string) =>
  Effect.promise(async () => {
    const session = await fetch(`${url}/session`, { method: "PUT" })
    const headers = {
      "content-type": "application/json",
      cookie: session.headers.get("set-cookie")!.split(";")[0]!
    }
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

/** Waits until a server answers. */
export const awaitListening = (url: string): Effect.Effect<void> =>
  until(Effect.isSuccess(request("GET", url)))

/** Waits until a node knows a leader and has caught up. */
export const awaitReady = (url: string): Effect.Effect<void, Error> =>
  until(Effect.map(request("GET", `${url}/readyz`), ({ status }) => status !== 503))

/** Sends one request for a key, as soon as the node is ready. */
export const requestKey = (
  method: "GET" | "PUT",
  url: string,
  key: string,
  body?: Uint8Array<ArrayBuffer> | string
) => Effect.andThen(awaitReady(url), request(method, `${url}/kv/${key}`, body))

const parseRevision = ({ status, text }: Answer): Effect.Effect<number, Error> =>
  status === 200
    ? Effect.succeed((JSON.parse(text) as { readonly revision: number }).revision)
    : Effect.fail(new Error(`PUT answered ${status}: ${text}`))

/** Writes a value once, and returns its revision. */
export const put = (url: string, key: string, value: string): Effect.Effect<number, Error> =>
  Effect.flatMap(requestKey("PUT", url, key, value), parseRevision)

/**
 * Waits until a new learner can be promoted: the leader sends it a further write only after its first
 * acknowledgement.
 */
export const awaitReplicating = (url: string): Effect.Effect<void, Error> =>
  Effect.asVoid(Effect.andThen(put(url, "replicated", ""), requestKey("GET", url, "replicated")))

/**
 * Waits until the leader at `url` would promote this learner. That the learner is ready and has the log is
 * not enough: the leader learns only from a later reply that the learner has passed the check of its state.
 */
export const awaitPromotable = (url: string, learner: string): Effect.Effect<void, Error> =>
  request("GET", `${url}/status`).pipe(
    Effect.map(({ text }) => JSON.parse(text) as Admin.Status),
    Effect.repeat({
      until: ({ lastIndex, peers }) =>
        peers.some(
          (peer) => peer.nodeId === learner && peer.matchIndex === lastIndex && peer.appliedIndex > 0
        ),
      schedule: Schedule.spaced(50)
    }),
    Effect.asVoid
  )

/**
 * Only for tests that have killed, stalled or cut off a node, which may have been the leader: sends the write
 * again while it was not executed (503) or its outcome is unknown (504).
 */
export const putDuringFault = (url: string, key: string, value: string): Effect.Effect<number, Error> =>
  request("PUT", `${url}/kv/${key}`, value).pipe(
    Effect.repeat({
      while: ({ status }) => status === 503 || status === 504,
      schedule: Schedule.spaced(50),
      times: 1_000
    }),
    Effect.flatMap(parseRevision)
  )
