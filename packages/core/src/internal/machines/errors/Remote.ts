/** The reasons that only a remote client gets, because they concern its connection to the nodes. */
import * as Schema from "effect/Schema"
import { type Outcome, Permanent, Temporary } from "../../raft/errors/Reason.ts"

/**
 * No node accepted a remote client's request within `waitedMillis`. The call had no effect.
 *
 * If `isRetryable` is false, the nodes refuse this client. If they have served it before, the cluster has
 * since been restored or recovered, and you must create a new client. If the nodes refuse a new client too,
 * check its certificate, login and options.
 *
 * @since 0.1.0
 * @category errors
 */
export class Unreachable extends Temporary<Unreachable>()("Unreachable", {
  /**
   * How long the client has tried. It is 0 if the nodes refuse the client or its request, in which case
   * retrying will not help.
   */
  waitedMillis: Schema.Finite,
  /** The most recent failure. */
  detail: Schema.String
}) {
  override get message() {
    const within = this.waitedMillis === 0 ? "" : ` within ${this.waitedMillis} ms`
    return `No node accepted the request${within}: ${this.detail}`
  }

  override get isRetryable(): boolean {
    return this.waitedMillis > 0
  }
}

/**
 * A node stopped responding while handling a remote client's query. The query may be the cause, so it is not
 * sent to another node.
 *
 * @since 0.1.0
 * @category errors
 */
export class QueryStalled extends Permanent<QueryStalled>()("QueryStalled", {
  detail: Schema.String
}) {
  override get message() {
    return `The node stopped responding during the query: ${this.detail}. Retry only a query that is known to be fast, because a slow one would block the next node too`
  }
}

/**
 * The answer to a remote client is larger than the node may send. If `isApplied` is true, the answer is the
 * reply to a command, which took effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class AnswerTooLarge extends Permanent<AnswerTooLarge>()("AnswerTooLarge", {
  bytes: Schema.Natural,
  maxBytes: Schema.Natural,
  isApplied: Schema.Boolean
}) {
  override get message() {
    const subject = this.isApplied ? "The command was applied, but its reply" : "The answer"
    return `${subject} takes ${this.bytes} bytes; at most ${this.maxBytes} are sent to a remote client. Define a query that returns a part of it, or raise maxAnswerBytes on the nodes`
  }

  override get outcome(): Outcome {
    // `Outcome` has no value for a command that is known to have taken effect.
    return this.isApplied ? "unknown" : "none"
  }
}
