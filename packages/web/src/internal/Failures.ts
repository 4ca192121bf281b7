/**
 * Turns the failure of a call into an `ApiError` that is safe to show to a web user, and logs the details for
 * operators. Anyone may be calling, so the error must not reveal the cluster's internals, and the rate of
 * warnings and errors in the log is limited. `WebCalls` handles the errors that a contract declares.
 */
import { type AnyRaftError, type AnyReason, specificOf } from "@effect-raft/core/RaftError"
import { BoundedLog, ErrorText, JsonCall, migrationOf } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { ApiError } from "../ApiError.ts"
import * as Errors from "./Errors.ts"
import type * as Refusals from "./Refusals.ts"
import * as Rpcs from "./Rpcs.ts"

/**
 * If a node has refused the call because of one of its limits, the name of that limit, as a label for
 * `Refusals`.
 */
const findLimit = (reason: AnyReason): string | undefined => {
  switch (reason._tag) {
    case "Overloaded":
    case "QueryTooExpensive":
      return reason.bound
    case "QuotaExceeded":
      return "quota"
    case "AnswerTooLarge":
      return "maxAnswerBytes"
    case "CommandFailed":
      return reason.isOverLimit === true ? "command" : undefined
    default:
      return undefined
  }
}

/**
 * Chooses the status and the message that the caller sees. The result's `outcome` is always "none";
 * `failPublicly` replaces it with the true one.
 */
const toApiError = (error: AnyRaftError): ApiError => {
  const { message } = error
  const reason = specificOf(error.reason)
  // 410 tells the caller not to repeat a command that has run, although its reply is too large to send, or
  // was too large to keep for this retry.
  if (reason._tag === "AnswerTooLarge") return Errors.make(reason.isApplied ? 410 : 400, message)
  if (reason._tag === "CommandFailed" && reason.isReplyDropped === true) return Errors.make(410)
  if (reason._tag === "CommandFailed" && reason.isOverLimit === true)
    return Errors.make(
      400,
      "The command needs more time, rows or bytes than a single command may use. It had no effect."
    )

  const status = JsonCall.toStatus(error)
  const migration = migrationOf(reason)
  if (migration !== undefined) {
    // Give only the migration's number. Its name, or that of its machine, would tell any visitor about the
    // database schema.
    const seconds = Math.round(migration.runningMillis / 1000)
    const cause = `Writes wait for migration ${migration.position} of the database, which has been running for ${seconds} s.`
    const advice =
      error.outcome === "none" ? "The call had no effect; retry it later." : Errors.make(status).message
    // Pages retry more slowly after `overloaded`, which suits a migration too.
    const shown = reason._tag === "Overloaded" ? Errors.overloaded : Errors.make(status)
    return { ...shown, message: `${cause} ${advice}` }
  }
  // `Overloaded` can also mean that this caller has used up its own quota, which has the status 429.
  if (reason._tag === "Overloaded" && status === 503) return Errors.overloaded
  if (reason._tag === "VersionNotActive")
    return Errors.make(
      status,
      "The call needs a version that the cluster is not running yet. It had no effect."
    )
  // The message of a server error can contain addresses and data, so the caller gets the standard text for
  // the status instead.
  return status < 500 ? Errors.make(status, message) : Errors.make(status)
}

/** Tells clients and proxies not to repeat a refused request at once. */
export const withRetryAfter = (response: HttpServerResponse.HttpServerResponse) =>
  response.status === 503 ? HttpServerResponse.setHeader(response, "retry-after", "1") : response

/**
 * The HTTP response for an error in one of the application's own routes. The routes of a contract don't need
 * this, because `HttpApi` encodes their errors with their Schemas.
 */
export const toResponse = (error: ApiError) =>
  withRetryAfter(
    HttpServerResponse.jsonUnsafe(error, { status: error.status, headers: { "cache-control": "no-store" } })
  )

export type Failures = ReturnType<typeof make>

/**
 * Returns the functions that log a failure and then fail with its `ApiError`.
 *
 * Their argument `name` says what has failed, such as a method. It must not come from the request: the log is
 * limited for each name, so a caller who could vary it could fill the log.
 */
export const make = (report: Refusals.Report) => {
  const logError = BoundedLog.make("Error")

  /**
   * Handles a `RaftError`. A refusal by a limit is reported as such, and any other 500 is logged as an error.
   * The statuses above 500 are expected while the cluster is unavailable, and are logged only for debugging.
   * Those below 500 concern only the caller, and are not logged.
   */
  const failPublicly = Effect.fnUntraced(function* (name: string, error: AnyRaftError) {
    const shown: ApiError = { ...toApiError(error), outcome: error.outcome }
    const limit = findLimit(error.reason)
    if (limit !== undefined) yield* report(limit, `refused a call (${name}): ${error.message}`)
    else if (shown.status === 500) yield* logError(name, `${name} failed: ${error.message}`, error.cause)
    else if (shown.status > 500) yield* Effect.logDebug(`${name} failed: ${ErrorText.format(error)}`)
    return yield* Effect.fail(shown)
  })

  /**
   * Like `failPublicly`, for the stream in which a page gets the results of all its live queries
   * (`Rpcs.states`).
   *
   * `QueryStalled` means that a node has stopped responding during a query. It is normally a 500, because the
   * query may be the cause, and a retry would then block the next node too. But a page reopens this stream
   * after any error, so here a 500 would protect no node. It would only replace all the page's answers with
   * an error, even if the node was frozen for another reason. After a 503, the page keeps them.
   */
  const failStates = (error: AnyRaftError) =>
    error.reason._tag === "QueryStalled" ? Effect.fail(Errors.make(503)) : failPublicly(Rpcs.states, error)

  /**
   * Logs a defect, and fails with a plain 500 instead. Otherwise the WebSocket would send the defect to the
   * page as it is. The outcome is unknown, because the defect may have occurred after a command was applied.
   */
  const hideDefect = (name: string, defect: unknown): Effect.Effect<never, ApiError> =>
    Effect.andThen(
      logError(name, `${name} failed: ${ErrorText.describeError(defect)}`, defect),
      Effect.fail<ApiError>({ ...Errors.make(500), outcome: "unknown" })
    )

  /** An error that the method's contract does not declare could reveal internals, just as a defect could. */
  const hideUndeclaredError = (name: string, error: unknown): Effect.Effect<never, ApiError> =>
    hideDefect(`${name}, whose contract does not declare this error,`, error)

  return { failPublicly, failStates, hideDefect, hideUndeclaredError }
}
