/** The reasons that lie in a call itself: its input, its caller, its handler or its reply. */
import * as Schema from "effect/Schema"
import { CertificateRole } from "../../../CertificateRole.ts"
import { LogIndex } from "../model/LogIndex.ts"
import type { Outcome } from "./Outcome.ts"

/**
 * An argument of a method has the wrong type or an invalid value, such as a name that is not a node id.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvalidArgument extends Schema.TaggedError<InvalidArgument>()("InvalidArgument", {
  method: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `Invalid argument of ${this.method}: ${this.detail}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The command does not match the schema of the state machine. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvalidCommand extends Schema.TaggedError<InvalidCommand>()("InvalidCommand", {
  detail: Schema.String
}) {
  override get message() {
    return `The command does not match the schema of the state machine: ${this.detail}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The query does not match its schema, or its handler has thrown.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvalidQuery extends Schema.TaggedError<InvalidQuery>()("InvalidQuery", {
  detail: Schema.String
}) {
  override get message() {
    return `The state machine cannot answer this query: ${this.detail}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The reply to a command does not match the caller's Schema. With `isApplied` the command took effect. Otherwise its
 * handler has returned an error, and nothing has changed. It is never retried.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvalidReply extends Schema.TaggedError<InvalidReply>()("InvalidReply", {
  command: Schema.String,
  isApplied: Schema.Boolean,
  detail: Schema.String
}) {
  override get message() {
    if (!this.isApplied)
      return `The command ${this.command} failed and had no effect: ${this.detail}. Run the same release on the caller as on the leader`
    return `The command ${this.command} took effect, but its reply does not match this caller's Schema: ${this.detail}. Run the same release on the caller as on the leader. When you add a field to a reply, keep it optional for one release`
  }

  get outcome(): Outcome {
    return this.isApplied ? "unknown" : "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The encoded command is larger than `maxCommandBytes`. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class CommandTooLarge extends Schema.TaggedError<CommandTooLarge>()("CommandTooLarge", {
  bytes: Schema.Natural,
  maxBytes: Schema.Natural
}) {
  override get message() {
    return `The command takes ${this.bytes} bytes; at most ${this.maxBytes} are allowed (maxCommandBytes)`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The answer to a remote client is larger than the node may send. With `isApplied` it is the reply to a command, which
 * took effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class AnswerTooLarge extends Schema.TaggedError<AnswerTooLarge>()("AnswerTooLarge", {
  bytes: Schema.Natural,
  maxBytes: Schema.Natural,
  isApplied: Schema.Boolean
}) {
  override get message() {
    const what = this.isApplied ? "The command was applied, but its reply" : "The answer"
    return `${what} takes ${this.bytes} bytes; at most ${this.maxBytes} are sent to a remote client. Define a query that returns a part of it, or raise maxAnswerBytes at the nodes`
  }

  get outcome(): Outcome {
    return this.isApplied ? "unknown" : "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The query has needed more work than its state machine allows, or more disk space than its node can spare, and was ended.
 *
 * @category errors
 * @since 0.1.0
 */
export class QueryTooExpensive extends Schema.TaggedError<QueryTooExpensive>()("QueryTooExpensive", {
  /** The name of the limit: `maxQueryRows`, `queryTimeout` or `liveQueriesTime` in milliseconds, or `diskReserveBytes`. */
  bound: Schema.String,
  limit: Schema.Finite,
  /** The name of the query. */
  method: Schema.optionalKey(Schema.String),
  /** For `maxQueryRows`: why the query had to run on the event loop. */
  detail: Schema.optionalKey(Schema.String)
}) {
  override get message() {
    const query = this.method === undefined ? "The query" : `The query ${this.method}`
    if (this.bound === "diskReserveBytes")
      return `${query} was ended because this node's disk is nearly full, and the last ${this.limit / 2 ** 20} MiB are reserved for the log. Large sorts and temporary tables take disk space. Add an index, ask for fewer rows or columns, or free disk space`
    if (this.bound === "liveQueriesTime")
      return `${query} was ended because it is the most expensive live query of its page. While the state keeps changing, all of them must run together within ${this.limit} ms (${this.bound}). Show fewer live queries at once, or make them cheaper`
    const limit = this.bound === "queryTimeout" ? `${this.limit} ms` : this.limit
    const why = this.detail === undefined ? "" : ` That limit applies because ${this.detail}.`
    return `${query} has exceeded ${this.bound}, which is ${limit}.${why} Check its join conditions, add an index, or ask for less`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

const quotaAdvice = {
  disk: "The state on disk is over its quota. Delete data, or raise diskQuotaBytes",
  memory:
    "The leader's heap is over its quota, so only commands with freesSpace run. Delete data with such a command and wait half a minute, or raise the quota (--max-old-space-size, memoryQuotaBytes). Adding freesSpace needs a new version",
  schedule: "The schedule is full. Check that jobs are run and succeed, or cancel items",
  store:
    "The write does not fit into the store's quota. Delete keys, write smaller values, or raise the quota"
}

/**
 * The command needs space that its state machine does not have. It had no effect. Queries, backups and commands that free
 * space continue. A handler may throw it before it has changed anything.
 *
 * @category errors
 * @since 0.1.0
 */
export class QuotaExceeded extends Schema.TaggedError<QuotaExceeded>()("QuotaExceeded", {
  /** What is full. "store" is a state that counts its own size, as the key-value store does. */
  resource: Schema.Literals(["disk", "memory", "schedule", "store"])
}) {
  override get message() {
    return quotaAdvice[this.resource]
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The command was committed, but its handler threw, exceeded a limit or returned no valid result, and the state is unchanged. With
 * `isApplied` the command took effect, but its reply is missing, does not match the schema, or was too large to be kept.
 *
 * @category errors
 * @since 0.1.0
 */
export class CommandFailed extends Schema.TaggedError<CommandFailed>()("CommandFailed", {
  index: LogIndex,
  isApplied: Schema.Boolean,
  detail: Schema.String,
  /** Present if a SQL command has exceeded a limit on its time, its rows or its bytes. */
  isOverLimit: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    return this.isApplied
      ? `The command at index ${this.index} was applied, but there is no reply: ${this.detail}`
      : `The command at index ${this.index} failed, and the state is unchanged: ${this.detail}`
  }

  get outcome(): Outcome {
    return this.isApplied ? "unknown" : "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The certificate of the client does not allow the request. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class Forbidden extends Schema.TaggedError<Forbidden>()("Forbidden", {
  /** The role of the certificate; `null` if it has none. */
  role: Schema.NullOr(CertificateRole),
  /** The role that the request needs. */
  needed: CertificateRole
}) {
  override get message() {
    const role = this.role === null ? "no role" : `the role ${this.role}`
    return `The certificate of this client has ${role}, and the request needs the role ${this.needed}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * No `allow` of the state machine admits this caller. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class AccessDenied extends Schema.TaggedError<AccessDenied>()("AccessDenied", {
  /** The client has not said who it is; its credentials are wrong or have expired; or it lacks a permission. */
  kind: Schema.Literals(["Unauthenticated", "InvalidCredentials", "PermissionDenied"]),
  detail: Schema.String,
  /** Set if `allow` threw or returned no valid result. Then `detail` is about the application's code. */
  isDefect: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    return `Access denied: ${this.detail}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}

/**
 * The log no longer contains the requested entry. Its first entry is `firstHeld`.
 *
 * @category errors
 * @since 0.1.0
 */
export class Compacted extends Schema.TaggedError<Compacted>()("Compacted", {
  requested: LogIndex,
  firstHeld: LogIndex
}) {
  override get message() {
    return `Index ${this.requested} was compacted away; the log begins at ${this.firstHeld}`
  }

  get outcome(): Outcome {
    return "none"
  }

  get isRetryable(): boolean {
    return false
  }
}
