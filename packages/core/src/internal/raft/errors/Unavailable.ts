/** The reasons of a call that the cluster could not serve at that moment. */
import * as Schema from "effect/Schema"
import { LogIndex } from "../model/LogIndex.ts"
import { NodeId } from "../model/NodeId.ts"
import { describeWait, RunningMigration } from "../model/RunningMigration.ts"
import { Term } from "../model/Term.ts"
import type { Outcome } from "./Outcome.ts"

/**
 * This node is not the leader, or is transferring its leadership. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class NotLeader extends Schema.TaggedError<NotLeader>()("NotLeader", {
  /** The leader, or the target of the transfer; `null` if this node does not know it. */
  leader: Schema.NullOr(NodeId),
  isTransferring: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    if (this.isTransferring === true) return `This node is transferring its leadership to ${this.leader}`
    return this.leader === null
      ? "This node is not the leader, and it knows of none"
      : `This node is not the leader; ${this.leader} is`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * No leader accepted the call within `waitedMillis`. It had no effect. A stream ends with it when its node has had no
 * contact with a leader for that time.
 *
 * @category errors
 * @since 0.1.0
 */
export class NoLeader extends Schema.TaggedError<NoLeader>()("NoLeader", {
  waitedMillis: Schema.Finite
}) {
  override get message() {
    return this.waitedMillis === 0
      ? "No leader can accept the call now: this node has lost its leader, or is not connected to a majority of the voters"
      : `No leader accepted the call within ${this.waitedMillis} ms; is a majority of the members up and connected?`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * A stream has ended because its node has contact with a leader, but has not applied what was committed four election
 * timeouts ago. Continue at another node, or later.
 *
 * @category errors
 * @since 0.1.0
 */
export class Lagging extends Schema.TaggedError<Lagging>()("Lagging", {
  appliedIndex: Schema.Natural,
  /** The commit index of the leader. */
  commitIndex: Schema.Natural
}) {
  override get message() {
    return `This node lags behind: it has applied index ${this.appliedIndex}, but the leader has committed ${this.commitIndex}. Use another node, or try again later`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * No node accepted the request of a remote client within `waitedMillis`. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class Unreachable extends Schema.TaggedError<Unreachable>()("Unreachable", {
  /** 0 if the nodes refuse the client or its request, so that a retry does not help. */
  waitedMillis: Schema.Finite,
  /** The last problem. */
  detail: Schema.String
}) {
  override get message() {
    const within = this.waitedMillis === 0 ? "" : ` within ${this.waitedMillis} ms`
    return `No node accepted the request${within}: ${this.detail}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return this.waitedMillis > 0
  }
}

/**
 * The command was sent to a leader, but it is not known whether it is or will be committed: the leader stepped down, or
 * its reply was lost. The command may take effect at any time, or never.
 *
 * @category errors
 * @since 0.1.0
 */
export class OutcomeUnknown extends Schema.TaggedError<OutcomeUnknown>()("OutcomeUnknown", {
  /** Index and term of the command in that leader's log, if known. */
  index: Schema.optionalKey(LogIndex),
  term: Schema.optionalKey(Term),
  detail: Schema.String,
  /** The migration for which the command has waited. */
  migration: Schema.optionalKey(RunningMigration)
}) {
  override get message() {
    const where = this.index === undefined ? "" : ` at index ${this.index}, term ${this.term}`
    const why = this.migration === undefined ? "" : `. ${describeWait(this.migration)}`
    return `The outcome is unknown${where}: ${this.detail}${why}`
  }

  get outcome(): Outcome {
    return "unknown"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * The call has waited for too long behind others, or a limit was reached. It had no effect. Try again later.
 *
 * @category errors
 * @since 0.1.0
 */
export class Overloaded extends Schema.TaggedError<Overloaded>()("Overloaded", {
  /** The name of the limit. */
  bound: Schema.String,
  limit: Schema.Finite,
  /** Present if the cause is not the load, but a migration for which all writes wait. */
  migration: Schema.optionalKey(RunningMigration)
}) {
  override get message() {
    if (this.bound === "slowQueryCpuShare")
      return `Overloaded: the node is so busy that this query got too little CPU time to finish within ${this.limit} ms (${this.bound}); try again later`
    if (this.bound === "diskReserveBytes")
      return `Overloaded: this node's disk is nearly full, and the last ${this.limit / 2 ** 20} MiB are reserved for the log (${this.bound}); try another node, or free disk space`
    if (this.migration !== undefined) return `${describeWait(this.migration)}; try again when it has finished`
    if (this.bound === "flood")
      return "Overloaded: far more calls arrive than can be answered; try again later"
    return this.bound.endsWith("WaitMillis")
      ? `Overloaded: so many calls are waiting that this one does not get its turn within ${this.limit} ms (${this.bound}); try again later`
      : `Overloaded: ${this.bound} (${this.limit}) is reached; try again later`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * A node stopped responding while it had the query of a remote client. The query may be the cause, so it is not sent to
 * another node.
 *
 * @category errors
 * @since 0.1.0
 */
export class QueryStalled extends Schema.TaggedError<QueryStalled>()("QueryStalled", {
  detail: Schema.String
}) {
  override get message() {
    return `The node stopped responding during the query: ${this.detail}. Retry only a query that is known to be fast, because a slow one would block the next node too`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The group does not run the version of the state machine that introduced this method, because some members still run
 * an older binary. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class VersionNotActive extends Schema.TaggedError<VersionNotActive>()("VersionNotActive", {
  /** The version that introduced the method. */
  needed: Schema.Natural,
  /** The version that the group runs. */
  current: Schema.Natural
}) {
  override get message() {
    return `The call needs version ${this.needed} of the state machine, but the group runs version ${this.current}. It switches when every member has the new binary, none has a lower maxMachineVersion, and the migration succeeds; the leader logs a migration that fails`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * The state machine does not exist in the cluster: it was added to the list of some nodes, but not yet of all, or it was removed.
 *
 * @category errors
 * @since 0.1.0
 */
export class MachineNotActive extends Schema.TaggedError<MachineNotActive>()("MachineNotActive", {
  machine: Schema.String,
  isRemoved: Schema.Boolean,
  /** The members that have not announced it to the leader. */
  lacking: Schema.Array(NodeId)
}) {
  override get message() {
    return this.isRemoved
      ? `The state machine ${this.machine} was removed for good. Take it out of the list of each node`
      : `The state machine ${this.machine} is created when every member has it in its list and is connected. Missing: ${this.lacking.join(", ")}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return !this.isRemoved
  }
}

/**
 * The node still waits for the migrations of its release. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class MigrationPending extends Schema.TaggedError<MigrationPending>()("MigrationPending", {
  machine: Schema.String,
  /** The migration that the node is running, once it has begun. */
  migration: Schema.optionalKey(RunningMigration)
}) {
  override get message() {
    const advice =
      this.migration === undefined
        ? "Use another node, or try again later"
        : `${describeWait(this.migration)}. Read at a node of the previous release, or try again later`
    return `This node waits for the migrations of ${this.machine}. ${advice}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}

/**
 * The members have different methods or Schemas for a SQL machine, and this node cannot decode the call exactly. The call had no
 * effect. Sessions and remote clients retry it, until a node that understands it has taken over or their time is up.
 *
 * @category errors
 * @since 0.1.0
 */
export class ApiMismatch extends Schema.TaggedError<ApiMismatch>()("ApiMismatch", {
  machine: Schema.String,
  nodeId: NodeId,
  detail: Schema.String
}) {
  override get message() {
    return `The members run different releases of ${this.machine}, and the release on ${this.nodeId} cannot decode the call exactly: ${this.detail}. Try again when the deploy is finished`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return true
  }
}
