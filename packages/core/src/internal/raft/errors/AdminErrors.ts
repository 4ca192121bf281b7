/** The reasons why a membership change, a leadership transfer or a requested snapshot can fail. */
import * as Schema from "effect/Schema"
import { describe, MembershipRejection } from "../model/Membership.ts"
import { NodeId } from "../model/NodeId.ts"
import { type Outcome, Permanent, Temporary } from "./Reason.ts"

/**
 * The tags of the rejections whose cause soon passes on its own, so that the same change is worth retrying.
 */
export const temporaryRejections: ReadonlySet<string> = new Set<MembershipRejection["_tag"]>([
  "NothingCommittedYet",
  "ChangeInFlight",
  "TransferInProgress"
])

/**
 * The leader rejected the membership change. The call had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class MembershipRejected extends Temporary<MembershipRejected>()("MembershipRejected", {
  rejection: MembershipRejection
}) {
  override get message() {
    return `The membership was not changed: ${describe(this.rejection)}`
  }

  override get isRetryable(): boolean {
    return temporaryRejections.has(this.rejection._tag)
  }
}

/**
 * A leadership transfer was refused, or was not seen to succeed. No command is affected.
 *
 * @since 0.1.0
 * @category errors
 */
export class TransferFailed extends Temporary<TransferFailed>()("TransferFailed", {
  /** The target of the transfer, or `null` if the choice was left to the leader and is not known. */
  to: Schema.NullOr(NodeId),
  detail: Schema.String,
  /**
   * True if the transfer failed without being refused, for example by timing out. The leader may then have
   * changed or may still change, so `outcome` is "unknown".
   */
  hasBegun: Schema.optionalKey(Schema.Boolean),
  /**
   * True if the transfer was refused because another one is in progress, or because no successor is currently
   * reachable.
   */
  isTemporary: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    const target = this.to === null ? "" : ` to ${this.to}`
    const verb = this.hasBegun === true ? "may not have been" : "was not"
    return `Leadership ${verb} transferred${target}: ${this.detail}`
  }

  override get outcome(): Outcome {
    return this.hasBegun === true ? "unknown" : "none"
  }

  override get isRetryable(): boolean {
    return this.hasBegun === true || this.isTemporary === true
  }
}

/**
 * The node could not take the requested snapshot. It has kept its log and its previous snapshot.
 *
 * @since 0.1.0
 * @category errors
 */
export class SnapshotFailed extends Permanent<SnapshotFailed>()("SnapshotFailed", {
  /**
   * - `Storage`: the snapshot could not be written, for example because the disk is full. The error's `cause`
   *   is the `StorageError`.
   * - `InvalidState`: the state does not match its schema, or has a field that its schema lacks.
   * - `Contradicted`: the node may have the only copy of committed entries, so it must not compact its log.
   */
  kind: Schema.Literals(["Storage", "InvalidState", "Contradicted"]),
  detail: Schema.String
}) {
  override get message() {
    return `No snapshot was written: ${this.detail}`
  }
}
