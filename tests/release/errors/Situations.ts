/**
 * One example of each situation in which a call can fail, for `codes.test.ts`. A _reason_ is the part of a
 * `RaftError` that says what has happened. A reason has several examples if its fields change what a caller
 * is told.
 *
 * The names are the first column of `codes.txt`, in the same order. To add a situation, add it in both files.
 */
import * as Errors from "@effect-raft/core/RaftError"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { Term } from "@effect-raft/core/internal/raft/model/Term"

// The values of these fields are arbitrary.
const index = LogIndex.make(7)
const term = Term.make(2)
const detail = "the detail"
const machine = "app/Shop"
const session = { index, term }
const engine = { name: "SQLite 3.50.0", runtime: "Node.js 26.0.0" }
const migration = { machine, position: 3, name: "migration 3", runningMillis: 2000 }

/** The fields of a command that has failed without changing the state. */
const failed = { index, isApplied: false, detail }

export const situations = {
  // The call does not reach a node that can serve it, or gets no reply.
  "not the leader": new Errors.NotLeader({ leader: "n2" }),
  "no leader": new Errors.NoLeader({ waitedMillis: 3000 }),
  "the node lags": new Errors.Lagging({ appliedIndex: 1, commitIndex: 9 }),
  "no node answers": new Errors.Unreachable({ waitedMillis: 3000, detail }),
  // A `waitedMillis` of 0 means that the nodes refuse the client, so that a retry is useless.
  "the nodes refuse the client": new Errors.Unreachable({ waitedMillis: 0, detail }),
  "a query stalls its node": new Errors.QueryStalled({ detail }),
  "a lost reply": new Errors.OutcomeUnknown({ detail }),
  "no reply during a migration": new Errors.OutcomeUnknown({ detail, maintenance: migration }),

  // The node is busy, or the call would exceed a limit or a quota.
  "a long queue": new Errors.Overloaded({ kind: "QueueTimeout", bound: "commandWaitMillis", limit: 3000 }),
  "a flood": new Errors.Overloaded({ kind: "Flood", bound: "flood", limit: 0 }),
  "a limit of the node": new Errors.Overloaded({ bound: "maxQueuedRequests", limit: 10 }),
  "a full session": new Errors.Overloaded({ bound: "maxSessionReplies", limit: 10 }),
  "too little CPU time": new Errors.Overloaded({ kind: "Starved", bound: "slowQueryCpuShare", limit: 10 }),
  "a full disk": new Errors.Overloaded({ kind: "DiskFull", bound: "diskReserveBytes", limit: 2 ** 20 }),
  "a refusal during a migration": new Errors.Overloaded({
    kind: "Maintenance",
    bound: "commandWaitMillis",
    limit: 1,
    maintenance: migration
  }),
  "a caller's keys": new Errors.Overloaded({ kind: "CallerQuota", bound: "idempotencyKeys", limit: 10 }),
  "a caller's live queries": new Errors.Overloaded({
    kind: "CallerQuota",
    bound: "liveQueriesPerPage",
    limit: 10
  }),
  "a caller's answers": new Errors.Overloaded({
    kind: "CallerQuota",
    bound: "liveQueryBytesPerCaller",
    limit: 10
  }),
  "a full state": new Errors.QuotaExceeded({ resource: "disk" }),

  // The caller has sent something invalid.
  "an invalid argument": new Errors.InvalidArgument({ method: "snapshot", detail }),
  "an invalid command": new Errors.InvalidCommand({ detail }),
  "an invalid query": new Errors.InvalidQuery({ detail }),
  "a large command": new Errors.CommandTooLarge({ bytes: 2000, maxBytes: 1000 }),
  "a reused key": new Errors.IdempotencyKeyReused(),

  // The caller is not allowed to make the call.
  "a certificate's role": new Errors.Forbidden({ role: "reader", needed: "writer" }),
  "no login": new Errors.AccessDenied({ kind: "Unauthenticated", detail }),
  "a wrong login": new Errors.AccessDenied({ kind: "InvalidCredentials", detail }),
  "no permission": new Errors.AccessDenied({ kind: "PermissionDenied", detail }),
  "allow throws": new Errors.AccessDenied({ kind: "PermissionDenied", detail, isDefect: true }),

  // The call fails while it runs, or its result cannot be delivered. `isApplied` says whether a command has
  // taken effect all the same.
  "a handler throws": new Errors.CommandFailed(failed),
  "a handler exceeds a limit": new Errors.CommandFailed({ ...failed, isOverLimit: true }),
  "an invalid result": new Errors.CommandFailed({ ...failed, isApplied: true }),
  "a reply that was not kept": new Errors.CommandFailed({ ...failed, isApplied: true, isReplyDropped: true }),
  "an unreadable reply": new Errors.InvalidReply({ command: "Hold", isApplied: true, detail }),
  "an unreadable error": new Errors.InvalidReply({ command: "Hold", isApplied: false, detail }),
  "a large reply": new Errors.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: true }),
  "a large answer": new Errors.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: false }),
  "an expensive query": new Errors.QueryTooExpensive({ bound: "maxQueryRows", limit: 10 }),
  "a compacted log": new Errors.Compacted({ requested: index, firstHeld: index }),

  // The caller's session or token no longer covers the command.
  "an expired session": new Errors.SessionExpired({ session, outcome: "none" }),
  "a session expires in a retry": new Errors.SessionExpired({ session, outcome: "unknown" }),
  "an acknowledged command": new Errors.AlreadyAcknowledged({ session, sequence: 1, acknowledgedBelow: 2 }),
  "a stale token": new Errors.StaleToken({ token: 1, term }),

  // The caller and the cluster differ in their state machines, versions or migrations.
  "a new version": new Errors.VersionNotActive({ needed: 2, current: 1 }),
  "a new machine": new Errors.MachineNotActive({ machine, isRemoved: false, lacking: ["n2"] }),
  "a removed machine": new Errors.MachineNotActive({ machine, isRemoved: true, lacking: [] }),
  "a pending migration": new Errors.MigrationPending({ machine }),
  "a running migration": new Errors.MigrationPending({ machine, migration }),
  "different releases": new Errors.ApiMismatch({ machine, nodeId: "n1", detail }),

  // The node stops.
  "a shutdown": new Errors.ShuttingDown(),
  "a failed disk": new Errors.StorageFailure({ detail }),
  "a failed machine": new Errors.MachineFailure({ index, detail }),
  "a second process": new Errors.DuplicateNode({ detail }),
  "a broken invariant": new Errors.InvariantBroken({ detail }),
  "an old binary": new Errors.BinaryTooOld({ machine, index, version: 2, supported: 1 }),
  "a failed migration": new Errors.MigrationFailed({ machine, migration: "migration 3", detail }),
  "an edited migration": new Errors.MigrationChanged({ machine, migration: "migration 3" }),
  "a different SQLite": new Errors.EngineMismatch({ machine, own: engine, needed: engine, detail }),
  "a diverged state": new Errors.StateDiverged({ machine, index, others: ["n2", "n3"] }),
  "an edited handler": new Errors.HistoryChanged({
    machine,
    fromIndex: index,
    toIndex: index,
    others: [],
    isOutvoted: false
  }),

  // An operator's change of the membership, transfer of leadership or snapshot fails.
  "a change too early": new Errors.MembershipRejected({ rejection: { _tag: "NothingCommittedYet", term } }),
  "a vetoed change": new Errors.MembershipRejected({ rejection: { _tag: "Vetoed", detail } }),
  "a refused transfer": new Errors.TransferFailed({ to: "n2", detail }),
  "a postponed transfer": new Errors.TransferFailed({ to: "n2", detail, isTemporary: true }),
  "a transfer in doubt": new Errors.TransferFailed({ to: "n2", detail, hasBegun: true }),
  "a failed snapshot": new Errors.SnapshotFailed({ kind: "Storage", detail })
}
