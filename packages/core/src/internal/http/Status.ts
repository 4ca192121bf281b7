import type { RaftError } from "../../RaftError.ts"

/** The HTTP status for a call of a method that has failed with this error. */
export const toStatus = ({ outcome, reason }: RaftError): number => {
  switch (reason._tag) {
    case "InvalidCommand":
    case "InvalidArgument":
    case "QueryTooExpensive":
      return 400
    case "CommandTooLarge":
      return 413
    case "IdempotencyKeyReused":
      return 422
    case "Overloaded":
      return ["idempotencyKeys", "liveQueryBytesPerCaller"].includes(reason.bound) ? 429 : 503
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
