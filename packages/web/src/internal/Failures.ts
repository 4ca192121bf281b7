/** Turns a failure into what a web user may see of it, and tells operators the rest at a bounded rate. */
import { type AnyRaftError, type AnyReason, specificOf } from "@effect-raft/core/RaftError"
import { BoundedLog, ErrorText, JsonCall, migrationOf } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { ApiError } from "../ApiError.ts"
import * as Errors from "./Errors.ts"
import type * as Refusals from "./Refusals.ts"
import * as Rpcs from "./Rpcs.ts"

/** The name of the node's limit that has refused a call, if one has. */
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

/** The cause of a 5xx can name addresses and data, so the caller, who may be anyone, does not get it. */
const toApiError = (error: AnyRaftError): ApiError => {
  const { message } = error
  const reason = specificOf(error.reason)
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
    // The names of the migration and its machine would tell a stranger about the schema.
    const seconds = Math.round(migration.runningMillis / 1000)
    const cause = `Writes wait for migration ${migration.position} of the database, which has been running for ${seconds} s.`
    const effect =
      error.outcome === "none" ? "The call had no effect; retry it later." : Errors.make(status).message
    // Pages retry more slowly after `overloaded`, which suits a migration too.
    const shown = reason._tag === "Overloaded" ? Errors.overloaded : Errors.make(status)
    return { ...shown, message: `${cause} ${effect}` }
  }
  if (reason._tag === "Overloaded" && status === 503) return Errors.overloaded
  if (reason._tag === "VersionNotActive")
    return Errors.make(
      status,
      "The call needs a version that the cluster is not running yet. It had no effect."
    )
  return Errors.make(status, status < 500 ? message : undefined)
}

/** Tells clients and proxies not to repeat a refused request at once. */
export const withRetryAfter = (response: HttpServerResponse.HttpServerResponse) =>
  response.status === 503 ? HttpServerResponse.setHeader(response, "retry-after", "1") : response

/** For a route of the application's own. Those of a contract have Schemas for their errors. */
export const toResponse = (error: ApiError) =>
  withRetryAfter(
    HttpServerResponse.jsonUnsafe(error, { status: error.status, headers: { "cache-control": "no-store" } })
  )

export type Failures = ReturnType<typeof make>

/** `name` says what has failed, and must not come from the request. */
export const make = (report: Refusals.Report) => {
  const logError = BoundedLog.make("Error")

  const failPublicly = Effect.fnUntraced(function* (name: string, error: AnyRaftError) {
    const shown: ApiError = { ...toApiError(error), outcome: error.outcome }
    const limit = findLimit(error.reason)
    if (limit !== undefined) yield* report(limit, `refused a call (${name}): ${error.message}`)
    else if (shown.status === 500) yield* logError(name, `${name} failed: ${error.message}`, error.cause)
    else if (shown.status > 500) yield* Effect.logDebug(`${name} failed: ${ErrorText.format(error)}`)
    return yield* Effect.fail(shown)
  })

  /**
   * For the stream of a page's states. A query that may have stalled its node is not retryable elsewhere. But
   * a page asks again after any error, so a 500 would protect no node, and would replace all its answers when
   * a node was only frozen.
   */
  const failStates = (error: AnyRaftError) =>
    error.reason._tag === "QueryStalled" ? Effect.fail(Errors.make(503)) : failPublicly(Rpcs.states, error)

  /** The socket would send a defect to the page as it is. */
  const hideDefect = (name: string, defect: unknown): Effect.Effect<never, ApiError> =>
    Effect.andThen(
      logError(name, `${name} failed: ${ErrorText.describeError(defect)}`, defect),
      Effect.fail<ApiError>({ ...Errors.make(500), outcome: "unknown" })
    )

  return { failPublicly, failStates, hideDefect }
}
