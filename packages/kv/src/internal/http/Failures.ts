/**
 * The error responses of the HTTP API.
 */
import { type Forbidden, specificOf } from "@effect-raft/core/RaftError"
import { type Denial, toDenial } from "@effect-raft/node/NodeHttp"
import type * as KvError from "../../KvError.ts"
import type * as ApiError from "./ApiError.ts"

/** The body of a 400. `part` is the invalid part of the request. */
export const badRequest = (
  part: (typeof ApiError.BadRequest.Type)["in"],
  message: string
): typeof ApiError.BadRequest.Type => ({ error: "BadRequest", message, in: part })

/** The body of a 413. */
export const valueTooLarge = (sizeBytes: number, limitBytes: number): typeof ApiError.ValueTooLarge.Type => ({
  error: "ValueTooLarge",
  message: `The value is ${sizeBytes} bytes or more; at most ${limitBytes} are allowed`,
  sizeBytes,
  limitBytes
})

/** The body of a 503 for an answer that does not fit into memory. */
export const noMemory = (message: string): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: "Overloaded"
})

/** The body of a 403. */
const forbidden = ({ message, needed, role }: Forbidden): typeof ApiError.Forbidden.Type => ({
  error: "Forbidden",
  message,
  outcome: "none",
  role,
  needed
})

/** The response to a request that could not be checked, or that its caller may not make. */
export const ofAccess = (error: KvError.KvError): Denial | typeof ApiError.Unavailable.Type =>
  error.reason._tag === "Denied" && error.reason.cause._tag === "AccessDenied"
    ? toDenial(error.reason.cause)
    : unavailable(error)

/** The response to a failed read. `keyIn` is the part of the request that has the key. */
export const ofRead = (
  error: KvError.KvError,
  keyIn: "path" | "query" = "path"
): typeof ApiError.BadRequest.Type | ReturnType<typeof ofAccess> => {
  const reason = specificOf(error.reason)
  if (reason._tag === "InvalidKey") return badRequest(keyIn, reason.detail)
  return error.isRetryable || error.reason._tag === "Denied"
    ? ofAccess(error)
    : badRequest("query", error.message)
}

/** The response to a failed read of a range. */
export const ofRange = (
  error: KvError.KvError
): ReturnType<typeof ofRead> | typeof ApiError.Compacted.Type => {
  const { message, reason } = error
  if (reason._tag === "FutureRevision") return badRequest("query", message)
  return reason._tag === "Compacted"
    ? { error: "Compacted", message, oldest: reason.oldest }
    : ofRead(error, "query")
}

/** The response to a failed write. */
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

/** The body of a 503. */
const unavailable = ({ message, reason }: KvError.KvError): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: specificOf(reason)._tag
})
