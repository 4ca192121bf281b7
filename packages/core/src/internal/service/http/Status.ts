/** Maps the errors of calls to HTTP statuses, for the admin API and `@effect-raft/web`. */
import { type AnyRaftError, specificOf } from "../../../RaftError.ts"

/**
 * The HTTP status for a call of a method that has failed with this error. Clients retry after 503 and 504.
 * The difference is that after 504 the call may have taken effect.
 */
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
      // 429 if this caller has exceeded its own quota, and 503 if the node is overloaded.
      return reason.kind === "CallerQuota" ? 429 : 503
    case "Unreachable":
      // This holds even if the error is not retryable. The nodes may refuse this HTTP server for good, but a
      // retry can reach another server, which they accept.
      return 503
    case "QuotaExceeded":
      return 507
    case "AccessDenied":
      // A check that has thrown is a bug in the application, and no fault of the caller.
      if (reason.isDefect === true) return 500
      return reason.kind === "PermissionDenied" ? 403 : 401
    default:
      // Two of these reasons only sound like the caller's fault. `InvalidQuery` is not, because the payload
      // has already been validated. `Forbidden` is not, because it concerns the certificate of the HTTP
      // server itself.
      if (!isRetryable) return 500
      return outcome === "unknown" ? 504 : 503
  }
}
