/**
 * The error of all calls to a group.
 *
 * There is one error type, `RaftError`, with a tagged `reason`, so that new reasons do not change signatures. Handle
 * one reason with `Effect.catchReason("RaftError", "NotLeader", ...)`. `outcome` says for every reason whether the
 * command may have taken effect.
 *
 * @since 0.1.0
 */
import * as Schema from "effect/Schema"
import { CertificateRole } from "./CertificateRole.ts"
import { hasSteps, replaceNodeSteps, withSteps } from "./internal/model/ErrorText.ts"
import { LogIndex } from "./internal/model/LogIndex.ts"
import { describe, MembershipRejection } from "./internal/model/Membership.ts"
import { NodeId } from "./internal/model/NodeId.ts"
import { SessionId, show } from "./internal/model/SessionId.ts"
import { Engine } from "./internal/model/Snapshot.ts"
import { Term } from "./internal/model/Term.ts"
import * as V8Version from "./internal/model/V8Version.ts"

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
    return `No leader accepted the call within ${this.waitedMillis} ms; is a majority of the members up and connected?`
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
  detail: Schema.String
}) {
  override get message() {
    const where = this.index === undefined ? "" : ` at index ${this.index}, term ${this.term}`
    return `The outcome is unknown${where}: ${this.detail}`
  }
}

/**
 * A limit was reached. The call had no effect. Try again later.
 *
 * @category errors
 * @since 0.1.0
 */
export class Overloaded extends Schema.TaggedError<Overloaded>()("Overloaded", {
  /** The name of the limit. */
  bound: Schema.String,
  limit: Schema.Finite
}) {
  override get message() {
    return `Overloaded: ${this.bound} (${this.limit}) is reached; try again later`
  }
}

const quotaAdvice = {
  disk: "The state on disk is over its quota. Delete data, or raise diskQuotaBytes",
  memory:
    "The leader's heap is over its quota, so only commands with freesSpace run. Delete data with one and wait half a minute, or raise the quota (--max-old-space-size, memoryQuotaBytes). Adding freesSpace needs a new version",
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
}

/**
 * The command was committed, but its handler threw or returned no valid result, and the state is unchanged. With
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
}

/**
 * The leader rejected the membership change. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class MembershipRejected extends Schema.TaggedError<MembershipRejected>()("MembershipRejected", {
  rejection: MembershipRejection
}) {
  override get message() {
    return `The membership was not changed: ${describe(this.rejection)}`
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
}

/**
 * The query has needed more work than its state machine allows, and was ended.
 *
 * @category errors
 * @since 0.1.0
 */
export class QueryTooExpensive extends Schema.TaggedError<QueryTooExpensive>()("QueryTooExpensive", {
  /** The name of the limit. */
  bound: Schema.String,
  limit: Schema.Finite
}) {
  override get message() {
    return `The query has exceeded ${this.bound}, which is ${this.limit}. Check its join conditions, add an index, or ask for less`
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
}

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
}

/**
 * The session was closed, has expired, or never existed. This call had no effect, but an earlier attempt with the
 * same command may have been applied before the session ended; then `outcome` is "unknown". Open another session.
 * Commands of the old session with an unknown outcome cannot be retried safely.
 *
 * @category errors
 * @since 0.1.0
 */
export class SessionExpired extends Schema.TaggedError<SessionExpired>()("SessionExpired", {
  session: SessionId,
  outcome: Schema.Literals(["none", "unknown"])
}) {
  override get message() {
    const earlier =
      this.outcome === "unknown" ? "; an earlier attempt of the command may have taken effect" : ""
    return `Session ${show(this.session)} has expired or was closed${earlier}`
  }
}

/**
 * The client had already acknowledged this command: it was applied earlier, or never will be. A client must not
 * acknowledge a command that it may send again.
 *
 * @category errors
 * @since 0.1.0
 */
export class AlreadyAcknowledged extends Schema.TaggedError<AlreadyAcknowledged>()("AlreadyAcknowledged", {
  session: SessionId,
  sequence: Schema.Natural,
  acknowledgedBelow: Schema.Natural
}) {
  override get message() {
    return `Command ${this.sequence} of session ${show(this.session)} is out of date: the client has acknowledged all commands below ${this.acknowledgedBelow}`
  }
}

/**
 * The caller has used the `idempotencyKey` for another command or another payload. This call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class IdempotencyKeyReused extends Schema.TaggedError<IdempotencyKeyReused>()(
  "IdempotencyKeyReused",
  {}
) {
  override get message() {
    return "The idempotency key was already used for another command or payload. Use a new key for each call, and the same one only for its retries"
  }
}

/**
 * Leadership was not transferred to `to`. No command is affected.
 *
 * @category errors
 * @since 0.1.0
 */
export class TransferFailed extends Schema.TaggedError<TransferFailed>()("TransferFailed", {
  to: Schema.NullOr(NodeId),
  detail: Schema.String,
  /** The transfer was not refused, so the leader may have changed or may still change: `outcome` is "unknown". */
  hasBegun: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    const target = this.to === null ? "" : ` to ${this.to}`
    return `Leadership was not transferred${target}: ${this.detail}`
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
}

/**
 * The node is shutting down or has stopped. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class ShuttingDown extends Schema.TaggedError<ShuttingDown>()("ShuttingDown", {}) {
  override get message() {
    return "The node is shutting down"
  }
}

/**
 * The node stopped because its log could not be written or read. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class StorageFailure extends Schema.TaggedError<StorageFailure>()("StorageFailure", {
  detail: Schema.String
}) {
  override get message() {
    const cause = `The node stopped because its storage failed: ${this.detail}`
    return hasSteps(cause)
      ? cause
      : withSteps(cause, "Remove that cause, and keep the directory as it is", "Start the node again")
  }
}

/**
 * The node stopped because the state machine threw on a committed entry, as it would on every node.
 *
 * @category errors
 * @since 0.1.0
 */
export class MachineFailure extends Schema.TaggedError<MachineFailure>()("MachineFailure", {
  index: LogIndex,
  detail: Schema.String
}) {
  override get message() {
    return `The state machine failed on the entry at index ${this.index}: ${this.detail}`
  }
}

/**
 * The command has a fencing token of a leader that was replaced since. It was not applied, and never will be. Stop the
 * task that the token belongs to: another node runs it now.
 *
 * @category errors
 * @since 0.1.0
 */
export class StaleToken extends Schema.TaggedError<StaleToken>()("StaleToken", {
  token: Schema.Natural,
  /** The term of the current leader, which is also its token. */
  term: Term
}) {
  override get message() {
    return `The command was not applied: its fencing token is ${this.token}, but the leader of term ${this.term} is in office`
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
}

/**
 * The members run different releases of a SQL machine, and this node's cannot decode the call exactly. The call had no
 * effect. Sessions and remote clients retry it, until a node that understands it has taken over or their time is up.
 *
 * @category errors
 * @since 0.1.0
 */
export class ReleaseMismatch extends Schema.TaggedError<ReleaseMismatch>()("ReleaseMismatch", {
  machine: Schema.String,
  nodeId: NodeId,
  detail: Schema.String
}) {
  override get message() {
    return `The members run different releases of ${this.machine}, and that of ${this.nodeId} cannot decode the call exactly: ${this.detail}. Try again when the deploy is finished`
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
    const what = this.isApplied ? "took effect, but its reply" : "had no effect, and its error"
    return `The command ${this.command} ${what} does not match this caller's Schema: ${this.detail}. Give the caller the leader's release, and keep a new field of a reply optional for one release`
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
}

/**
 * The node stopped because the group uses a version of the state machine that this binary does not support. The data
 * on disk is intact: start a newer binary.
 *
 * @category errors
 * @since 0.1.0
 */
export class BinaryTooOld extends Schema.TaggedError<BinaryTooOld>()("BinaryTooOld", {
  machine: Schema.String,
  /** Where the version changed, or the last index of the snapshot with this version. */
  index: LogIndex,
  version: Schema.Natural,
  /** The highest version that this binary supports. */
  supported: Schema.Natural
}) {
  override get message() {
    return `The group runs version ${this.version} of ${this.machine} (index ${this.index}), but this binary supports only versions up to ${this.supported}. Start a newer binary on this node; its data is intact`
  }
}

/**
 * The node did not start, because the Schemas of its state machine are not those with which its data was written, or
 * because the version of that data was deleted from the code. Nothing was changed.
 *
 * @category errors
 * @since 0.1.0
 */
export class IncompatibleSchema extends Schema.TaggedError<IncompatibleSchema>()("IncompatibleSchema", {
  machine: Schema.String,
  version: Schema.Natural,
  detail: Schema.String,
  /** The version with which this binary begins, if `version` is older. */
  firstVersion: Schema.optionalKey(Schema.Natural),
  /** For an imported database: the number of migrations with whose schema it was compared. `detail` has every difference. */
  importedMigrations: Schema.optionalKey(Schema.Natural)
}) {
  override get message() {
    if (this.importedMigrations !== undefined)
      return `The imported database does not have the schema that ${this.machine} has after migration ${this.importedMigrations}: ${this.detail}. The data is intact. Write those migrations as the database has them, or import it with another number`
    if (this.firstVersion !== undefined)
      return `The data needs version ${this.version} of ${this.machine}, but this binary begins with version ${this.firstVersion}. The data is intact. Start a binary that still has the earlier versions, until effect-raft status says that they are not needed`
    return `The Schemas of version ${this.version} of ${this.machine} differ from those of the stored data: ${this.detail}. The data is intact. Undo the change, and make it in a new version that names this one as previous`
  }
}

/**
 * The node still waits for the migrations of its release. The call had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class MigrationPending extends Schema.TaggedError<MigrationPending>()("MigrationPending", {
  machine: Schema.String
}) {
  override get message() {
    return `This node waits for the migrations of ${this.machine}. Use another node, or try again later`
  }
}

/**
 * The node stopped because one of its new migrations has failed, or they are too large. None of them is applied.
 *
 * @category errors
 * @since 0.1.0
 */
export class MigrationFailed extends Schema.TaggedError<MigrationFailed>()("MigrationFailed", {
  machine: Schema.String,
  /** Its position and name, such as "migration 3 (0002_prices)". */
  migration: Schema.String,
  detail: Schema.String,
  /** Present if the new migrations are too large for one release: the position of the last one that fits. */
  lastThatFits: Schema.optionalKey(Schema.Natural)
}) {
  override get message() {
    if (this.lastThatFits !== undefined)
      return withSteps(
        `${this.machine}: ${this.migration} were not run, because ${this.detail}`,
        `Deploy a release whose list ends with migration ${this.lastThatFits}`,
        "Deploy this release again"
      )
    return withSteps(
      `${this.machine}: ${this.migration} has failed, and changed nothing: ${this.detail}`,
      "Start the previous release on this node; none of the new migrations was applied",
      `Correct the migration; or correct the data, and run "effect-raft machine retry-migration ${this.machine}"`,
      "Deploy the new release again"
    )
  }
}

/**
 * The node did not start, because one of its migrations is not the applied one.
 *
 * @category errors
 * @since 0.1.0
 */
export class MigrationChanged extends Schema.TaggedError<MigrationChanged>()("MigrationChanged", {
  machine: Schema.String,
  /** Its position and name, such as "migration 3 (0002_prices)". */
  migration: Schema.String
}) {
  override get message() {
    return withSteps(
      `${this.machine}: ${this.migration} of this release differs from the one that the cluster has applied`,
      "Start the previous release on this node; the data is intact",
      "Restore the text and order of the applied migrations, and append the change as a new one"
    )
  }
}

/**
 * The node stopped because a command or migration needs a different version of SQLite, which comes with Node.js. Its data is intact.
 *
 * @category errors
 * @since 0.1.0
 */
export class EngineMismatch extends Schema.TaggedError<EngineMismatch>()("EngineMismatch", {
  machine: Schema.String,
  /** The versions of SQLite (`name`) and of Node.js (`runtime`) in this process. */
  own: Engine,
  /** Those of the leader that has written the entry, or those of `voter`. */
  needed: Engine,
  /** The statement or the migration. */
  detail: Schema.String,
  /** Present if the node has not asked for its migration, because this voter could not run it. */
  voter: Schema.optionalKey(NodeId)
}) {
  override get message() {
    const { detail, machine, needed, own, voter } = this
    if (voter !== undefined)
      return withSteps(
        `${machine} cannot run ${detail} while this node has ${own.name} (${own.runtime}) and ${voter} has ${needed.name} (${needed.runtime}), because Node.js and the schema must change in separate releases`,
        "Start this node with the previous release's migrations; nothing was changed",
        'Give all nodes the same version of Node.js, one at a time ("effect-raft status" shows the versions)',
        "Deploy the new migrations"
      )
    return withSteps(
      `This node has ${own.name} (${own.runtime}), and cannot apply an entry of ${machine} that was written with ${needed.name}: ${detail}`,
      "Pause any rollout, and leave the running nodes as they are; no data is lost",
      `Start this node on its directory with ${needed.runtime}, and wait until it is ready`,
      "To change Node.js after that, stop all nodes cleanly and start them together with the new version, so that none has to replay such an entry (docs/guides/upgrading-node.md)"
    )
  }
}

/** Every step concerns only the node that has stopped, because the quorum may now need all the others. */
const majoritySteps = [
  "Leave those nodes running as they are: their state is the cluster's, even if an edited handler has made it, and a rollback of one can end the quorum",
  "Start this node with their binary and version of Node.js",
  "If it had those already, or stops again, its saved state is wrong or damaged: remove it from the cluster and add it again with an empty directory"
]

/**
 * The node stopped because its state differs from that of a majority, or at its start, its database from that of a voter.
 *
 * @category errors
 * @since 0.1.0
 */
export class StateDiverged extends Schema.TaggedError<StateDiverged>()("StateDiverged", {
  machine: Schema.String,
  /** The states after this entry were compared. */
  index: LogIndex,
  /** The members with another state. */
  others: Schema.Array(NodeId),
  /** Present for a database, whose state does not depend on this node's handlers. `isOutvoted`: `others` are a majority that agrees. */
  database: Schema.optional(Schema.Struct({ isOutvoted: Schema.Boolean })),
  /** The versions of V8, if the other state was computed on another one. */
  v8: Schema.optional(V8Version.Difference)
}) {
  override get message() {
    const finding = `At index ${this.index} the database of ${this.machine} on this node differs from that on ${this.others.join(", ")}`
    if (this.database?.isOutvoted === true)
      return withSteps(
        `${finding}, a majority, so it is damaged or was written differently by its version of SQLite`,
        "Leave the other nodes running",
        "Check this node's disk, and give it their version of Node.js. If one of them has just been copied from the other, the damage may be theirs: keep this node's files",
        ...replaceNodeSteps,
        'Search the logs of the other nodes for "check its rows": those commands may have had a different effect than their callers were told'
      )
    if (this.database !== undefined)
      return withSteps(
        `${finding}, and no majority has confirmed either: ${V8Version.databaseCause}`,
        "Leave the running nodes as they are, and keep all directories",
        "Start all nodes that are down at the same time, this one too, with the version of Node.js of the running ones",
        "Follow the message of the node that then differs from the majority and stops"
      )
    return withSteps(
      `At index ${this.index} the state of ${this.machine} on this node differs from that on ${this.others.join(", ")}, a majority: ${V8Version.describeCause(this.v8)}`,
      ...majoritySteps
    )
  }
}

/**
 * The node did not start, because its handlers make another state of the log than before, or than those of its peers.
 *
 * @category errors
 * @since 0.1.0
 */
export class HistoryChanged extends Schema.TaggedError<HistoryChanged>()("HistoryChanged", {
  machine: Schema.String,
  /** The entries that this node has applied to its saved state, both inclusive. */
  fromIndex: LogIndex,
  toIndex: LogIndex,
  /** The members with another state; empty if it differs from what this node has recorded itself. */
  others: Schema.Array(NodeId),
  /** Whether `others` share one state and are a majority. */
  isOutvoted: Schema.Boolean,
  /** The versions of V8, if the other state was computed on another one. */
  v8: Schema.optional(V8Version.Difference)
}) {
  override get message() {
    const finding = `The entries ${this.fromIndex} to ${this.toIndex} give ${this.machine} another state than`
    const cause = V8Version.describeCause(this.v8)
    const others = this.others.join(", ")
    if (this.isOutvoted) return withSteps(`${finding} on ${others}, a majority: ${cause}`, ...majoritySteps)
    if (this.others.length > 0)
      return withSteps(
        `${finding} on ${others}: ${cause}`,
        "No majority has confirmed a state, so leave the running nodes as they are, and keep all directories",
        `Start this node, and any other that is down, with the binary and version of Node.js of ${this.others.join(" or ")}`,
        'If it stops again, see "An edited handler" in docs/guides/rolling-upgrade.md'
      )
    return withSteps(
      `${finding} before this start: ${cause}`,
      "Start this node with the binary and version of Node.js with which it last ran, even if this start was a rollback, and leave any other nodes running as they are",
      "Change a handler only in a new version that names this one as previous",
      "As a last resort, a cluster that is down anyway can start once with acceptHistory on all nodes, which changes what clients were told"
    )
  }
}

/**
 * The node stopped because another process runs with its id, for example on a copy of its directory.
 *
 * @category errors
 * @since 0.1.0
 */
export class DuplicateNode extends Schema.TaggedError<DuplicateNode>()("DuplicateNode", {
  detail: Schema.String
}) {
  override get message() {
    return `The node stopped because another process runs with its id: ${this.detail}`
  }
}

/**
 * The node stopped because an invariant of Raft does not hold: a bug, or forged messages. Please report it.
 *
 * @category errors
 * @since 0.1.0
 */
export class InvariantBroken extends Schema.TaggedError<InvariantBroken>()("InvariantBroken", {
  detail: Schema.String
}) {
  override get message() {
    return `The node stopped because an invariant was broken: ${this.detail}`
  }
}

/**
 * The reasons of a {@link RaftError}, to be told apart by `_tag`.
 *
 * @category models
 * @since 0.1.0
 */
export const RaftErrorReason = Schema.Union([
  NotLeader,
  NoLeader,
  OutcomeUnknown,
  Overloaded,
  CommandTooLarge,
  InvalidCommand,
  Forbidden,
  MembershipRejected,
  TransferFailed,
  InvalidQuery,
  AnswerTooLarge,
  Unreachable,
  SessionExpired,
  AlreadyAcknowledged,
  StaleToken,
  VersionNotActive,
  MachineNotActive,
  Compacted,
  ShuttingDown,
  StorageFailure,
  CommandFailed,
  MachineFailure,
  BinaryTooOld,
  StateDiverged,
  HistoryChanged,
  DuplicateNode,
  InvariantBroken,
  Lagging,
  AccessDenied,
  InvalidArgument,
  QueryTooExpensive,
  QueryStalled,
  QuotaExceeded,
  ReleaseMismatch,
  InvalidReply,
  MigrationPending,
  MigrationFailed,
  MigrationChanged,
  IdempotencyKeyReused,
  EngineMismatch
])
export type RaftErrorReason = typeof RaftErrorReason.Type

/**
 * Whether a command may have taken effect. `none`: it has not and will not. `unknown`: it may have, or may still.
 *
 * @category models
 * @since 0.1.0
 */
export type Outcome = "none" | "unknown"

/**
 * The error of all calls. `reason` says what has happened, and `outcome` whether the command may have taken effect.
 *
 * @category errors
 * @since 0.1.0
 */
export class RaftError extends Schema.TaggedError<RaftError>()("RaftError", { reason: RaftErrorReason }) {
  override get message() {
    return this.reason.message
  }

  /** What a handler has thrown, with its stack trace. Only in the process that has run it; it is never sent to another. */
  override get cause(): unknown {
    return this.reason.cause
  }

  /** Whether the command may have taken effect. */
  get outcome(): Outcome {
    switch (this.reason._tag) {
      case "SessionExpired":
        return this.reason.outcome
      case "TransferFailed":
        return this.reason.hasBegun === true ? "unknown" : "none"
      case "AnswerTooLarge":
      case "InvalidReply":
      case "CommandFailed":
        return this.reason.isApplied ? "unknown" : "none"
      case "OutcomeUnknown":
      case "AlreadyAcknowledged":
      case "MachineFailure":
      case "InvariantBroken":
        return "unknown"
      default:
        return "none"
    }
  }
}

/**
 * The message of anything that was thrown. Shortened, because it may contain a whole value, and is sent to callers.
 *
 * @category functions
 * @since 0.1.0
 */
export const messageOf = (thrown: unknown): string =>
  (thrown instanceof Error ? thrown.message : String(thrown)).slice(0, 2000)

/**
 * Creates a `RaftError` from its reason.
 *
 * @category functions
 * @since 0.1.0
 */
export const fromReason = (reason: RaftErrorReason): RaftError => new RaftError({ reason })
