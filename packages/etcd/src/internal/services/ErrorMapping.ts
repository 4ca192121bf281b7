/**
 * Converts the errors of the node and of the key-value store to etcd's, for all services of the etcd API.
 *
 * A client decides by the error whether to repeat its call. So an unknown outcome must become `timedOut`, and
 * never an error such as `noLeader`, which says that nothing has happened.
 */
import { type AnyRaftError, type AnyReason, specificOf } from "@effect-raft/core/RaftError"
import type { KvError } from "@effect-raft/kv/KvError"
import { passwordsBound } from "@effect-raft/kv/unstable"
import * as EtcdError from "../protocol/EtcdError.ts"

/**
 * Converts an error of the node to etcd's. If the call may have taken effect, the result is `timedOut`, which
 * is etcd's error for an unknown outcome.
 */
export const fromRaftError = ({
  isRetryable,
  message,
  outcome,
  reason
}: AnyRaftError): EtcdError.EtcdError => {
  if (outcome === "unknown") return EtcdError.timedOut
  return isRetryable ? fromRetryable(reason, message) : EtcdError.own("FailedPrecondition", message)
}

/** Converts the reason of a call that had no effect, and may succeed later or at another node. */
const fromRetryable = (reason: AnyReason | KvError["reason"], message: string): EtcdError.EtcdError => {
  switch (specificOf(reason)._tag) {
    case "NoLeader":
      return EtcdError.noLeader
    case "NotLeader":
      return EtcdError.known("Unavailable", "leader changed")
    case "Overloaded":
      return EtcdError.tooManyRequests
    case "ShuttingDown":
      return EtcdError.stopped
    default:
      return EtcdError.own("Unavailable", message)
  }
}

/** etcd's error for each kind of `AccessDenied`. */
const denials = {
  // etcd says "user name is empty" to a client that has not logged in.
  Unauthenticated: EtcdError.emptyUser,
  InvalidCredentials: EtcdError.known("Unauthenticated", "invalid auth token"),
  PermissionDenied: EtcdError.permissionDenied
}

/**
 * Converts an error of the key-value store to the one that etcd returns in the same situation, because etcd's
 * clients compare both the code and the text. If etcd has no such error, the result has a text of our own.
 */
export const fromKvError = (error: KvError): EtcdError.EtcdError => {
  const { message } = error
  const reason = specificOf(error.reason)
  switch (reason._tag) {
    case "Overloaded":
      // If too many passwords are waiting to be checked at this node, the code Unavailable makes the client
      // try its login at another one.
      return reason.bound === passwordsBound
        ? EtcdError.own("Unavailable", message)
        : EtcdError.tooManyRequests
    case "OutcomeUnknown":
      return EtcdError.timedOut
    case "Compacted":
      return EtcdError.compacted
    case "FutureRevision":
      return EtcdError.futureRevision
    case "KeyNotFound":
      return EtcdError.keyNotFound
    case "DuplicateKey":
      return EtcdError.duplicateKey
    case "TooManyOperations":
      return EtcdError.tooManyOperations
    case "ValueTooLarge":
      return EtcdError.requestTooLarge
    case "QuotaExceeded":
      return EtcdError.noSpace
    case "LeaseNotFound":
    case "InvalidLeaseId":
      return EtcdError.leaseNotFound
    case "LeaseExists":
      return EtcdError.leaseExists
    case "InvalidTtl":
      return EtcdError.leaseTtlTooLarge
    case "AccessDenied":
      return denials[reason.kind]
    case "Forbidden":
      return EtcdError.permissionDenied
    // The next two errors get new texts. The store's own refer to its TypeScript API, which etcd's clients
    // cannot use.
    case "InvalidRevision":
      return EtcdError.own(
        "InvalidArgument",
        `invalid revision ${reason.revision}: expected a positive integer`
      )
    case "RangeTooLarge":
      return EtcdError.own(
        "ResourceExhausted",
        `the request deletes, compares, sorts or filters too many keys (${reason.count} or more). Use smaller ranges; \`effect-raft delete --prefix\` deletes any number`
      )
    // etcd does not have these limits, so it has no errors for them.
    case "TooManyLeases":
    case "LeaseFull":
    case "ResultTooLarge":
      return EtcdError.own("ResourceExhausted", message)
    default:
      return error.isRetryable
        ? fromRetryable(error.reason, message)
        : EtcdError.own("InvalidArgument", message)
  }
}
