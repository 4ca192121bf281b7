/**
 * The reasons why a call can't be served until a new release of the application has been rolled out to the
 * nodes. They form the group `RolloutPending`. They count as retryable, but a rollout can take much longer
 * than a call's timeout.
 */
import * as Schema from "effect/Schema"
import { makeBase } from "../../raft/errors/Reason.ts"
import { describeWait, Maintenance } from "../../raft/model/Maintenance.ts"
import { NodeId } from "../../raft/model/NodeId.ts"

const Rollout = makeBase("RolloutPending", { isRetryable: true })

/**
 * The group does not run the version of the state machine that introduced this method, because some members
 * still run an older binary. The call had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class VersionNotActive extends Rollout<VersionNotActive>()("VersionNotActive", {
  /** The version that introduced the method, or a field that the call sets. */
  needed: Schema.Natural,
  /** The version that the group runs. */
  current: Schema.Natural
}) {
  override get message() {
    return `The call needs version ${this.needed} of the state machine, but the group runs version ${this.current}. It switches when every member has the new binary, none has a lower maxMachineVersion, and the migration succeeds; the leader logs a migration that fails`
  }
}

/**
 * The state machine does not exist in the cluster: either some nodes do not list it yet, or it was removed.
 *
 * @since 0.1.0
 * @category errors
 */
export class MachineNotActive extends Rollout<MachineNotActive>()("MachineNotActive", {
  machine: Schema.String,
  isRemoved: Schema.Boolean,
  /**
   * The members that lack the state machine, or have not connected to the leader to say that they have it.
   */
  lacking: Schema.Array(NodeId)
}) {
  override get message() {
    return this.isRemoved
      ? `The state machine ${this.machine} was permanently removed. Take it out of each node's list of machines`
      : `The state machine ${this.machine} will be created once every member has it in its list and is connected. Missing: ${this.lacking.join(", ")}`
  }

  override get isRetryable(): boolean {
    return !this.isRemoved
  }
}

/**
 * The node is still waiting for its release's migrations. The call had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class MigrationPending extends Rollout<MigrationPending>()("MigrationPending", {
  machine: Schema.String,
  /** The migration that the node is running, once it has begun. */
  migration: Schema.optionalKey(Maintenance)
}) {
  override get message() {
    const advice =
      this.migration === undefined
        ? "Use another node, or try again later"
        : `${describeWait(this.migration)}. Read from a node that runs the previous release, or try again later`
    return `This node is waiting for the migrations of ${this.machine}. ${advice}`
  }
}

/**
 * The members have different methods or Schemas for a SQL machine, and this node cannot decode the call
 * exactly. For example, the call has a field that only another release knows. The call had no effect.
 * Sessions and remote clients retry it until a node that understands it has taken over or they time out.
 *
 * @since 0.1.0
 * @category errors
 */
export class ApiMismatch extends Rollout<ApiMismatch>()("ApiMismatch", {
  machine: Schema.String,
  /** The node that cannot decode the call. */
  nodeId: NodeId,
  detail: Schema.String
}) {
  override get message() {
    return `The members are running different releases of ${this.machine}, and the release on ${this.nodeId} cannot decode the call exactly: ${this.detail}. Try again when the deploy is finished`
  }
}
