import { type AnyRaftError, specificOf } from "../../../RaftError.ts"

/** The HTTP status for a call of a method that has failed with this error. Clients retry 503 and 504. */
export const toStatus = (error: AnyRaftError): number => {
  const { isRetryable, outcome } = error
  const reason = specificOf(error.reason)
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
      return reason.kind === "CallerQuota" ? 429 : 503
    case "Unreachable":
      // Even if the nodes refuse this server for good, they may serve another one.
      return 503
    case "QuotaExceeded":
      return 507
    case "AccessDenied":
      if (reason.isDefect === true) return 500
      return reason.kind === "PermissionDenied" ? 403 : 401
    default:
      // This includes `InvalidQuery`, whose payload was validated before, and `Forbidden`, whose certificate
      // is the server's own.
      if (!isRetryable) return 500
      return outcome === "unknown" ? 504 : 503
  }
}
