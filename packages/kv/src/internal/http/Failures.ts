/**
 * Builds the bodies of the HTTP API's error responses, mostly from a `KvError`. The name in `error` selects
 * one of the Schemas in `ApiError`, which determines the status.
 *
 * The `reason` of a `KvError` can be a group, such as `Denied` or `InvalidInput`, whose `cause` is the
 * specific reason. `specificOf` unwraps it.
 */
import { type Forbidden, specificOf } from "@effect-raft/core/RaftError"
import { type Denial, toDenial } from "@effect-raft/node/NodeHttp"
import type * as KvError from "../../KvError.ts"
import type * as ApiError from "./ApiError.ts"

/** A 400. `part` is the part of the request that is invalid. */
export const badRequest = (
  part: (typeof ApiError.BadRequest.Type)["in"],
  message: string
): typeof ApiError.BadRequest.Type => ({ error: "BadRequest", message, in: part })

/** A 413. `sizeBytes` may be only a lower bound, because a body is not read beyond the limit. */
export const valueTooLarge = (sizeBytes: number, limitBytes: number): typeof ApiError.ValueTooLarge.Type => ({
  error: "ValueTooLarge",
  message: `The value is ${sizeBytes} bytes or more; at most ${limitBytes} are allowed`,
  sizeBytes,
  limitBytes
})

/** A 503 for a response for which the server could not reserve memory. */
export const noMemory = (message: string): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: "Overloaded"
})

/** A 403 for a client whose certificate lacks the role that the call needs. */
const forbidden = ({ message, needed, role }: Forbidden): typeof ApiError.Forbidden.Type => ({
  error: "Forbidden",
  message,
  outcome: "none",
  role,
  needed
})

/** A 401 or 403 if the caller's credentials or permissions were refused. Any other error becomes a 503. */
export const ofAccess = (error: KvError.KvError): Denial | typeof ApiError.Unavailable.Type =>
  error.reason._tag === "Denied" && error.reason.cause._tag === "AccessDenied"
    ? toDenial(error.reason.cause)
    : unavailable(error)

/**
 * The response to a failed read. `keyIn` is the part of the request that contains the key. An error that is
 * neither temporary nor about access is blamed on the query parameters.
 */
export const ofRead = (
  error: KvError.KvError,
  keyIn: "path" | "query" = "path"
): typeof ApiError.BadRequest.Type | ReturnType<typeof ofAccess> => {
  const reason = specificOf(error.reason)
  if (reason._tag === "InvalidKey") return badRequest(keyIn, reason.detail)
  if (error.isRetryable || error.reason._tag === "Denied") return ofAccess(error)
  return badRequest("query", error.message)
}

/** The response to a failed read of a range, which may have asked for a revision that the node lacks. */
export const ofRange = (
  error: KvError.KvError
): ReturnType<typeof ofRead> | typeof ApiError.Compacted.Type => {
  const { message, reason } = error
  if (reason._tag === "FutureRevision") return badRequest("query", message)
  if (reason._tag === "Compacted") return { error: "Compacted", message, oldest: reason.oldest }
  return ofRead(error, "query")
}

/** The response to a failed write. Only after `OutcomeUnknown` may the write have taken effect. */
export const ofWrite = (error: KvError.KvError): ApiError.WriteFailure => {
  const reason = specificOf(error.reason)
  switch (reason._tag) {
    case "InvalidKey":
      return badRequest("path", reason.detail)
    case "InvalidRevision":
      return badRequest("headers", error.message)
    case "ConditionFailed":
      return { error: "ConditionFailed", message: error.message, revision: reason.revision }
    case "ValueTooLarge":
      return valueTooLarge(reason.bytes, reason.maxBytes)
    case "LeaseNotFound":
    case "LeaseLost":
      return { error: "LeaseNotFound", message: error.message, lease: reason.lease }
    case "LeaseFull":
    case "TooManyLeases":
    case "TooManyOperations":
    case "RangeTooLarge":
    case "ResultTooLarge":
    case "QuotaExceeded":
      return { error: reason._tag, message: error.message }
    case "KeyNotFound":
      return { error: "NotFound", message: error.message, key: reason.key }
    case "AccessDenied":
      return toDenial(reason)
    case "Forbidden":
      return forbidden(reason)
    case "OutcomeUnknown":
      return {
        error: "OutcomeUnknown",
        message: reason.detail,
        outcome: "unknown",
        ...(reason.index === undefined ? {} : { index: reason.index }),
        ...(reason.term === undefined ? {} : { term: reason.term })
      }
    default:
      return error.isRetryable ? unavailable(error) : badRequest("body", error.message)
  }
}

/** A 503, which tells the client that the request had no effect, and may be retried. */
const unavailable = ({ message, reason }: KvError.KvError): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: specificOf(reason)._tag
})
