/**
 * The errors of a browser page's calls, and the rules for retrying them, which its commands and queries
 * share. A call is retried after a pause, or after the page has _moved_: it has ended its socket, so that
 * `Connection` connects to the next server.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type { ApiError } from "../../ApiError.ts"
import type { OpenSocket } from "./OpenSocket.ts"

export const makeError = (status: number, outcome: ApiError["outcome"], message: string): ApiError => ({
  _tag: "ApiError",
  status,
  outcome,
  message
})

/** The error of a call that timed out or lost its socket. Callers recognize it by its identity. */
export const noReply = makeError(504, "unknown", "No server responded in time.")

export const isApiError = (error: unknown): error is ApiError => Predicate.isTagged(error, "ApiError")

/** Whether to repeat a failed call. The server gives a `RaftError` 503 or 504 only if it `isRetryable`. */
export const isRetryable = (error: unknown) => isApiError(error) && [503, 504].includes(error.status)

const isOverloaded = (error: unknown) => isApiError(error) && error.isOverloaded === true

export const isDenial = (error: unknown) => isApiError(error) && [401, 403].includes(error.status)

/**
 * Returns the error of a failed call: one that the method declares, or an `ApiError`. An interruption counts
 * as `noReply`, like a broken socket, because a server that stops can end its calls that way.
 */
export const toError = (cause: Cause.Cause<unknown>): unknown => {
  const error = Cause.squash(cause)
  if (Cause.hasInterruptsOnly(cause) || Predicate.isTagged(error, "RpcClientError")) return noReply
  return Cause.hasFails(cause) ? error : toDecodeError(cause)
}

/** The error for a defect, such as a reply that the page cannot decode with its own Schemas. */
export const toDecodeError = (cause: Cause.Cause<unknown>): ApiError => {
  const detail = String(Cause.squash(cause))
  return makeError(
    500,
    "unknown",
    `The page may be from a different release than the server; reload it. ${detail}`
  )
}

/**
 * Whether the page should move to the next server, after a call has failed `failures` times in a row with 503
 * or 504, the last time with `error`.
 *
 * At first it moves after every third failure. If three moves have not helped, it moves only after every
 * twentieth, because each move interrupts the calls that work. It is equally slow to leave an overloaded
 * server: a move repeats the login and all live queries, and the next server is likely to be as busy.
 */
export const shouldMove = (failures: number, error: unknown) => {
  const isLikelyToHelp = failures <= 9 && !isOverloaded(error)
  const failuresPerMove = isLikelyToHelp ? 3 : 20
  return failures % failuresPerMove === 0
}

/**
 * Sleeps for a time that doubles with each failure, up to `maxMillis`. It is shortened by a random amount of
 * up to half, so that the pages of a stopped server do not arrive at the next one together.
 */
export const backOff = (
  failures: number,
  { baseMillis, maxMillis } = { baseMillis: 100, maxMillis: 2_000 }
) => Effect.sleep(Math.min(maxMillis, baseMillis * 2 ** failures) * (1 - Math.random() / 2))

/** The pause before a call is repeated. Quick retries would multiply the load of an overloaded server. */
export const backOffAfter = (failures: number, error: unknown) =>
  backOff(failures, isOverloaded(error) ? { baseMillis: 1_000, maxMillis: 15_000 } : undefined)

/**
 * Prepares the next attempt of a call that has failed `failures` times in a row, the last time on `socket`.
 * It either ends that socket, which moves the page to the next server, or pauses.
 */
export const recover = (socket: OpenSocket, failures: number, error: unknown) =>
  error === noReply || shouldMove(failures, error)
    ? Effect.asVoid(socket.ended.open)
    : backOffAfter(failures, error)

/**
 * How long a command or a one-time query is retried. This is far less than the ten minutes for which the
 * cluster remembers a command's idempotency key. A retry after that time could apply the command twice.
 */
export const retryMillis = 120_000
