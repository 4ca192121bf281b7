/** The reasons why a cluster may be temporarily unable to serve a call. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { LogIndex } from "../model/LogIndex.ts"
import { describeWait, Maintenance } from "../model/Maintenance.ts"
import { NodeId } from "../model/NodeId.ts"
import { Term } from "../model/Term.ts"
import { type Outcome, Temporary } from "./Reason.ts"

/**
 * This node is not the leader, or is transferring its leadership. The call had no effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class NotLeader extends Temporary<NotLeader>()("NotLeader", {
  /** The leader, or the target of the transfer; `null` if this node does not know it. */
  leader: Schema.NullOr(NodeId),
  /** True if this node is the leader, but is transferring its leadership to `leader`. */
  isTransferring: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    if (this.isTransferring === true) return `This node is transferring its leadership to ${this.leader}`
    return this.leader === null
      ? "This node is not the leader, and does not know who is"
      : `This node is not the leader; ${this.leader} is`
  }
}

/**
 * No leader accepted the call within `waitedMillis`. The call had no effect. A stream fails with this reason
 * when its node has had no contact with a leader for that long.
 *
 * @since 0.1.0
 * @category errors
 */
export class NoLeader extends Temporary<NoLeader>()("NoLeader", {
  /** How long the call waited for a leader. It is 0 if the call failed without waiting. */
  waitedMillis: Schema.Finite,
  /** True if this node was removed from its cluster, so that only another node can serve the call. */
  isRemoved: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    if (this.isRemoved === true)
      return "The node was removed from its cluster. Call another node, and stop the removed one"
    return this.waitedMillis === 0
      ? "No leader can accept the call now: this node has lost its leader, or is not connected to a majority of the voters"
      : `No leader accepted the call within ${this.waitedMillis} ms; is a majority of the members up and connected?`
  }
}

/** The reason with which calls fail on a node that was removed from its cluster. */
export const removed = new NoLeader({ waitedMillis: 0, isRemoved: true })

/**
 * This node's state is too far behind, or is not usable at the moment. Try another node, or try again later.
 *
 * A stream ends with this reason if its node, although in contact with a leader, has not applied entries that
 * were committed four election timeouts ago. The reason is also used if something other than lag keeps the
 * node from serving, and `detail` then says what: for example, `ready` fails with it while the node is being
 * rebuilt, and `OnDiskRaft.read` while the node installs a snapshot.
 *
 * @since 0.1.0
 * @category errors
 */
export class Lagging extends Temporary<Lagging>()("Lagging", {
  appliedIndex: Schema.Natural,
  /** The leader's commit index. */
  commitIndex: Schema.Natural,
  /** Why the node is not ready, if the cause is something other than lag. */
  detail: Schema.optionalKey(Schema.String)
}) {
  override get message() {
    if (this.detail !== undefined) return `This node is not ready: ${this.detail}`
    return `This node is lagging: it has applied index ${this.appliedIndex}, but the leader has committed ${this.commitIndex}. Use another node, or try again later`
  }
}

/**
 * The command was sent to a leader, but it is not known whether it is or will be committed: the leader
 * stepped down, or its reply was lost. The command may take effect at any time, or never.
 *
 * @since 0.1.0
 * @category errors
 */
export class OutcomeUnknown extends Temporary<OutcomeUnknown>()("OutcomeUnknown", {
  /** Index and term of the command in that leader's log, if known. */
  index: Schema.optionalKey(LogIndex),
  term: Schema.optionalKey(Term),
  detail: Schema.String,
  /** The long-running work, such as a migration, that the command was waiting for. */
  maintenance: Schema.optionalKey(Maintenance)
}) {
  override get message() {
    const where = this.index === undefined ? "" : ` at index ${this.index}, term ${this.term}`
    const why = this.maintenance === undefined ? "" : `. ${describeWait(this.maintenance)}`
    return `The outcome is unknown${where}: ${this.detail}${why}`
  }

  override get outcome(): Outcome {
    return "unknown"
  }
}

/**
 * The call was queued for too long, or a limit was reached. The call had no effect. Try again later.
 *
 * @since 0.1.0
 * @category errors
 */
export class Overloaded extends Temporary<Overloaded>()("Overloaded", {
  /**
   * - `QueueTimeout`: the call was not served within `limit` milliseconds.
   * - `Flood`: far more calls are arriving than can be answered, so this one was refused immediately.
   * - `Limit`: a limit shared by all callers was reached. This is the default.
   * - `CallerQuota`: this caller has used up its own share, and others are served as usual.
   * - `Starved`: the host is so busy that a query got too little CPU time within `limit` milliseconds.
   * - `DiskFull`: this node's only free space is the `limit` bytes reserved for the log.
   * - `Maintenance`: load is not the cause. All writes are waiting for `maintenance` to finish.
   */
  kind: Schema.Literals([
    "QueueTimeout",
    "Flood",
    "Limit",
    "CallerQuota",
    "Starved",
    "DiskFull",
    "Maintenance"
  ]).pipe(Schema.withConstructorDefault(Effect.succeed("Limit" as const))),
  /** The name of the limit, for messages and metric labels. In code, branch on `kind` instead. */
  bound: Schema.String,
  /** The value of the limit. Its unit depends on `kind` and `bound`. */
  limit: Schema.Finite,
  /** The long-running work, such as a migration, that writes are waiting for. */
  maintenance: Schema.optionalKey(Maintenance)
}) {
  override get message() {
    const { bound, kind, limit, maintenance } = this
    if (maintenance !== undefined) return `${describeWait(maintenance)}; try again when it has finished`
    if (bound === "maxSessions")
      return `Overloaded: the fixed limit of ${limit} open sessions has been reached. Each client that writes has one, so share one client in each process and close unused ones. The session of a crashed client ends after sessionTimeout`
    switch (kind) {
      case "QueueTimeout":
        return `Overloaded: so many calls are waiting that this one cannot be served within ${limit} ms (${bound}); try again later`
      case "Flood":
        return "Overloaded: far more calls are arriving than can be answered; try again later"
      case "Starved":
        return `Overloaded: the node is so busy that this query got too little CPU time to finish within ${limit} ms (${bound}); try again later`
      case "DiskFull":
        return `Overloaded: this node's disk is nearly full, and the last ${limit / 2 ** 20} MiB are reserved for the log (${bound}); try another node, or free disk space`
      default:
        return `Overloaded: ${bound} (${limit}) has been reached; try again later`
    }
  }
}
