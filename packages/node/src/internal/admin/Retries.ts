/**
 * Decides what the failure of a request means for the caller of `Admin`, and whether the request is sent
 * again.
 *
 * The rule is that an operation is retried only if it has not taken effect. Each failure is first converted
 * to an `AdminError`, and `retry` then goes by that error's kind:
 *
 * - `Unavailable` is retried.
 * - `Refused` is retried only if the caller has named its reason in `retryOn`.
 * - `Invalid` and `OutcomeUnknown` are never retried.
 *
 * So a write that got no answer is not sent again. A read is, because `asReadError` turns its unknown outcome
 * into `Unavailable`.
 */
import { Monotonic, temporaryRejections } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { AdminError } from "./AdminError.ts"
import type { api } from "./Api.ts"
import type * as Endpoint from "./Endpoint.ts"

/** The client of the API's group `operator`, which has the routes that read or change the cluster's state. */
export type Operator = Endpoint.Client<typeof api>["operator"]
/** The errors of those routes. One route stands for all of them. */
export type OperatorFailure = Effect.Error<ReturnType<Operator["changeMembership"]>>

/** An error that the API declares, and that the node has sent as its answer. */
type DeclaredError = Exclude<OperatorFailure, Endpoint.Undeclared>

/** Why a request has failed. */
export type RequestError = DeclaredError | Endpoint.RequestFailed

export const isDeclared = (error: RequestError): error is DeclaredError => "error" in error

/** One attempt at an operation, which should end by the deadline. */
export type Attempt<A> = (deadlineMillis: number) => Effect.Effect<A, AdminError>

/** The pause between two attempts, and before a live query connects again. */
export const backoffMillis = 200

/**
 * Starts the timeout of an operation, and repeats `attempt` while it fails with `Unavailable` or with a
 * reason in `retryOn`.
 *
 * It gives up early if the next attempt would probably not finish before the deadline. An attempt that times
 * out has an unknown outcome, whereas after the last failure the caller still knows that nothing has
 * changed.
 */
export const retry = Effect.fnUntraced(function* <A>(
  timeoutMillis: number,
  attempt: Attempt<A>,
  retryOn: ReadonlyArray<string> = []
) {
  const deadlineMillis = (yield* Monotonic.currentMillis) + timeoutMillis
  while (true) {
    const startedMillis = yield* Monotonic.currentMillis
    const result = yield* Effect.result(attempt(deadlineMillis))
    if (Result.isSuccess(result)) return result.success
    const { kind, reason = "" } = result.failure
    const isRetryable = kind === "Unavailable" || retryOn.includes(reason)
    const nowMillis = yield* Monotonic.currentMillis
    // Assume that the next attempt takes as long as this one, and at least as long as the backoff.
    const nextAttemptMillis = Math.max(backoffMillis, nowMillis - startedMillis)
    const neededMillis = backoffMillis + nextAttemptMillis
    if (!isRetryable || nowMillis + neededMillis > deadlineMillis) return yield* result.failure
    yield* Effect.sleep(backoffMillis)
  }
})

export const remainingUntil = (deadlineMillis: number) =>
  Effect.map(Monotonic.currentMillis, (nowMillis) => Math.max(1, Math.round(deadlineMillis - nowMillis)))

/** Converts the failure of a request that may have changed something. */
export const toAdminError = (error: RequestError): AdminError => {
  const { message } = error
  if (!isDeclared(error))
    return error.kind === "NoAnswer"
      ? new AdminError({ kind: "OutcomeUnknown", message })
      : toNoEffectError(error)
  switch (error.error) {
    case "OutcomeUnknown":
      return new AdminError({ kind: "OutcomeUnknown", message })
    case "OperationRefused":
      return new AdminError({
        kind: temporaryRejections.has(error.reason) ? "Unavailable" : "Refused",
        message,
        reason: error.reason
      })
    case "CallFailed":
      return new AdminError({ kind: "Refused", message })
    case "NotLeader":
    case "Unavailable":
      return new AdminError({ kind: "Unavailable", message })
    case "BadRequest":
    case "Forbidden":
    case "Unauthenticated":
    case "InvalidCredentials":
    case "PermissionDenied":
      return new AdminError({ kind: "Invalid", message })
  }
}

/**
 * Converts the failure of a request that has had no effect, because it was a read, was refused or was not
 * sent.
 */
export const toNoEffectError = ({
  kind,
  message
}: Pick<Endpoint.RequestFailed, "kind" | "message">): AdminError =>
  new AdminError({ kind: kind === "Refused" ? "Refused" : "Unavailable", message })

/**
 * Turns an unknown outcome into `Unavailable`. An unanswered read has changed nothing, so it is safe to
 * retry.
 */
export const asReadError = (error: AdminError): AdminError =>
  error.kind === "OutcomeUnknown" ? new AdminError({ kind: "Unavailable", message: error.message }) : error
