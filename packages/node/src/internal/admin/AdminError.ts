import * as Data from "effect/Data"

/**
 * An admin operation failed.
 *
 * @since 0.1.0
 * @category errors
 */
export class AdminError extends Data.TaggedError("AdminError")<{
  readonly message: string
  /**
   * `Invalid`: the request, the certificate or the endpoints are wrong. `Refused`: the cluster does not allow
   * it in its current state. `Unavailable`: no leader could be reached in time; a retry is safe. In these
   * three cases, nothing was changed. `OutcomeUnknown`: it may have taken effect; check the status to find
   * out.
   */
  readonly kind: "Invalid" | "Refused" | "Unavailable" | "OutcomeUnknown"
  /** Why the leader refused: the tag of a `MembershipRejection`, or of a `RaftError`'s reason. */
  readonly reason?: string | undefined
}> {}
