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
   * What has happened. Except with `OutcomeUnknown`, nothing was changed.
   *
   * - `Invalid`: the request, the certificate or the endpoints are wrong.
   * - `Refused`: the cluster does not allow the operation in its current state.
   * - `Unavailable`: no leader could be reached in time, or it has refused the operation only for the moment.
   *   A retry is safe.
   * - `OutcomeUnknown`: the operation may have taken effect. Check the status to find out.
   */
  readonly kind: "Invalid" | "Refused" | "Unavailable" | "OutcomeUnknown"
  /** Why the leader refused: the tag of a `MembershipRejection`, or of a `RaftError`'s reason. */
  readonly reason?: string | undefined
}> {}
