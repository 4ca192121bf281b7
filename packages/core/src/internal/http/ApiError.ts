/** The failures of a derived HTTP API that the machine has not declared. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Outcome, RaftError } from "../../RaftError.ts"
import * as ErrorText from "../model/ErrorText.ts"

const descriptions = {
  400: "The input is invalid. The call had no effect.",
  401: "The credentials are missing or wrong. The call had no effect.",
  403: "The caller may not do this. The call had no effect.",
  413: "The input is too large. The call had no effect.",
  415: "The body is not application/json. The call had no effect.",
  500: "The call failed in the server, whose log has the cause.",
  503: "The cluster is unavailable. The call had no effect; retry it, here or at another server.",
  504: "The command may have been applied, or may still be. Retry it only if it is idempotent.",
  507: "The storage is full. The call had no effect."
}

/**
 * A failure that the machine has not declared, as the JSON body of a response and as the error of the typed client.
 *
 * @category errors
 * @since 0.1.0
 */
export interface ApiError {
  readonly _tag: "ApiError"
  /**
   * The HTTP status. 400, 413, 415: the input is invalid, too large, or not JSON. 401, 403: denied by `allow`. 500: a
   * handler has failed. 503: no leader, or overloaded; retry. 504: no result in time. 507: over the quota.
   */
  readonly status: keyof typeof descriptions
  /** "unknown" if the command may have been applied. */
  readonly outcome: Outcome
  readonly message: string
  /** With 400, the path of the invalid field, such as "items.0.count". With 413, the largest field. */
  readonly field?: string
}

/** One Schema for each status, because `HttpApi` takes the status from the Schema. */
export const schemas = Object.entries(descriptions).map(([status, description]) =>
  Schema.TaggedStruct("ApiError", {
    status: Schema.Literal(Number(status)),
    outcome: Schema.Literals(["none", "unknown"]),
    message: Schema.String,
    field: Schema.optionalKey(Schema.String)
  }).annotate({ identifier: `ApiError${status}`, description, httpApiStatus: Number(status) })
)

/** A failure without effect. */
export const make = (
  status: ApiError["status"],
  message = descriptions[status],
  field?: string
): ApiError => ({
  _tag: "ApiError",
  status,
  outcome: "none",
  message,
  ...(field !== undefined && { field })
})

export const toStatus = ({ outcome, reason }: RaftError): ApiError["status"] => {
  switch (reason._tag) {
    case "InvalidCommand":
    case "QueryTooExpensive":
      return 400
    case "CommandTooLarge":
      return 413
    case "QuotaExceeded":
      return 507
    case "AccessDenied":
      if (reason.isDefect === true) return 500
      return reason.kind === "PermissionDenied" ? 403 : 401
    // The payload of a query was validated before, so its handler has thrown. The certificate is the server's own.
    case "InvalidQuery":
    case "Forbidden":
    case "CommandFailed":
    case "AnswerTooLarge":
    case "InvalidReply":
    case "QueryStalled":
      return 500
    default:
      return outcome === "unknown" ? 504 : 503
  }
}

/** The cause of a 5xx can name addresses and data, so the caller, who may be anyone, does not get it. */
export const fail = (method: string, error: RaftError): Effect.Effect<never, ApiError> => {
  const status = toStatus(error)
  if (status < 500) return Effect.fail(make(status, error.message))
  if (error.reason._tag === "VersionNotActive")
    return Effect.fail(
      make(status, "The call needs a version that the cluster does not run yet. It had no effect.")
    )
  const logged = (status === 500 ? Effect.logError : Effect.logDebug)(
    `${method} failed: ${ErrorText.format(error)}`
  )
  return Effect.andThen(logged, Effect.fail({ ...make(status), outcome: error.outcome }))
}
