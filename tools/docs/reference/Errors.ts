/**
 * Generates docs/reference/errors.md, which describes the reasons of `RaftError` and `KvError`.
 *
 * Most reasons stand for one situation. A _group_ is a reason that stands for several, and its `cause` says
 * which one it is: the group `Denied` has the causes `AccessDenied` and `Forbidden`.
 *
 * In the tables, a reason's meaning comes from its docstring, and its `outcome` and `isRetryable` from random
 * instances of its class. Only the advice on what to do is written here. Its types require an entry for each
 * reason, so this file does not compile until a new reason has one.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import { globSync } from "node:fs"
import { isDeepStrictEqual } from "node:util"
import type { Reason } from "../../../packages/core/src/internal/raft/errors/Reason.ts"
import { raftStops } from "../../../packages/core/src/internal/raft/errors/Stops.ts"
import * as RaftError from "../../../packages/core/src/RaftError.ts"
import type { InvalidInput, KvErrorReason } from "../../../packages/kv/src/KvError.ts"
import { code, joinBlocks, table } from "./Markdown.ts"
import { listItemsOf, packages, read, summaryOf } from "./Source.ts"

export const formatErrors = (): string => `## RaftError

Calls fail with a [\`RaftError\`](../../packages/core/src/RaftError.ts), which has a \`reason\` and an \`outcome\`. With
\`none\`, the command had no effect. With \`unknown\`, it may have, so a retry can apply it twice.

\`isRetryable\` says whether the same call may succeed later or at another node. If the outcome is \`unknown\`, retry a
command only with the \`idempotencyKey\` of its first attempt. In the tables, "either" means that the reason's fields decide.
[Handle errors](../guides/web/handle-errors.md) shows the code.

### The reasons of a state machine's methods

${formatReasons("reason", methodAdvice)}

### The kinds of Overloaded

\`kind\` says why a call was refused. \`bound\` names the [limit](limits.md), for people and for metrics.

${formatOverloadKinds()}

With state machines, maintenance is a SQL migration. Over HTTP, \`CallerQuota\` is status 429, and every other kind is 503.
[Overload](../concepts/overload.md) explains the queues.

### The causes of the four groups

Four reasons stand for several situations. Their \`cause\` says which one it is, and has the details. Catch the group, as in
\`Effect.catchReason("RaftError", "NodeStopped", ({ cause }) => …)\`. \`RaftError.specificOf(error.reason)\` returns the cause of a group,
and any other reason itself. Logs and the \`reason\` in a node's HTTP responses name the cause.

${formatCauses()}

### The reasons of other methods

Each of these reasons is only in the type of one method.
A function that should accept these errors too takes an \`AnyRaftError\`. One that operates either kind of node takes a \`RaftNode.Administration\`.

${formatOtherReasons()}

The methods of [the \`Raft\` service](../tutorials/build-a-service-on-raft.md) have fewer reasons. \`start\` fails with \`NotLeader\`,
\`Overloaded\`, \`InvalidInput\` or \`NodeStopped\`, and \`readIndex\` with \`NoLeader\`, \`Overloaded\` or \`NodeStopped\`. Such a node stops only for
${describeRaftStops()} of \`NodeStopped\`, and \`Raft.NodeStopped\` is that narrower type.

### Sending an error

\`RaftError.RaftErrorSchema\` is the Schema of a method's error, for example for an RPC. Its encoded form has the specific reason, and decoding
puts that into its group again. It doesn't cover the reasons of other methods: send their \`message\`.

## KvError

The store fails with a [\`KvError\`](../../packages/kv/src/KvError.ts). Its outcome is \`unknown\` only for \`OutcomeUnknown\`.
It uses the reasons and groups above, such as \`NoLeader\`, \`Overloaded\` and \`Denied\`, and the type of each method lists
the reasons that it can fail with. The store adds these reasons:

${formatKvReasons("reason", kvAdvice)}

It also adds these causes of \`InvalidInput\`:

${formatKvReasons("cause", kvCauseAdvice)}`

// --- the advice ---------------------------------------------------------------------------------------

/** What the user should do about each of these reasons, by its tag. */
type Advice<Reasons extends { readonly _tag: string }> = Record<Reasons["_tag"], string>

type Group = Extract<RaftError.RaftErrorReason, { readonly cause: RaftError.SpecificReason }>

/** For the reasons with which a state machine's methods fail. */
const methodAdvice: Advice<RaftError.RaftErrorReason> = {
  NotLeader: "Retry at the leader.",
  NoLeader: "Check the quorum; retry. With `isRemoved`, call another node.",
  Unreachable:
    "Check endpoints and certificates. If it is not retryable and the client has worked before, the cluster may have been restored: build a new client.",
  Lagging: "Use another node.",
  NodeStopped: "Use another node.",
  RolloutPending: "Finish the deploy; retry.",
  Overloaded: "Retry with backoff and jitter. See [its kinds](#the-kinds-of-overloaded).",
  OutcomeUnknown:
    "Retry with the same idempotency key. Without one, first read whether the command was applied.",
  SessionExpired: "Read before you retry.",
  InvalidInput: "Fix the caller.",
  Denied: "Check credentials and roles.",
  QuotaExceeded: "Delete data, or raise the quota.",
  CommandFailed: "Fix the handler.",
  InvalidReply: "Update the caller.",
  AnswerTooLarge: "Ask for less.",
  QueryTooExpensive: "Add an index, or ask for less. If the disk is nearly full, free space.",
  QueryStalled: "Retry only a fast query.",
  StaleToken: "Stop the task.",
  AlreadyAcknowledged: "Fix the client."
}

/** For the causes of each group. */
const causeAdvice: { readonly [G in Group as G["_tag"]]: Advice<G["cause"]> } = {
  InvalidInput: {
    InvalidArgument: "Fix the caller.",
    InvalidCommand: "Fix the caller.",
    InvalidQuery: "Fix the caller, or the handler.",
    CommandTooLarge: "Split it.",
    IdempotencyKeyReused: "Use a new key."
  },
  Denied: { AccessDenied: "Check credentials and roles.", Forbidden: "Use another certificate." },
  RolloutPending: {
    VersionNotActive: "Finish the upgrade.",
    MachineNotActive: "Add the machine to the list of every node, or stop using it if it was removed.",
    MigrationPending: "Retry.",
    ApiMismatch: "Finish the deploy; retry."
  },
  NodeStopped: {
    ShuttingDown: "Use another node.",
    StorageFailure: "Fix the disk; restart.",
    MachineFailure: "Fix the server or the code, and start the node again.",
    DuplicateNode: "Stop the copy.",
    InvariantBroken: "Report it.",
    BinaryTooOld: "Start a newer binary.",
    MigrationFailed: "Correct it.",
    MigrationChanged: "Undo the edit.",
    EngineMismatch: "Follow the steps in the message.",
    StateDiverged: "Start it with the majority's binary, or replace it.",
    HistoryChanged: "Start only this node with the binary that the message names."
  }
}

type OtherReason = Exclude<RaftError.AnyReason, RaftError.RaftErrorReason>

/** The reasons with which only one method of a node fails. */
const otherReasons: Record<OtherReason["_tag"], { readonly method: string; readonly advice: string }> = {
  MembershipRejected: {
    method: "changeMembership",
    advice: "`message` says why, and `rejection._tag` names the case."
  },
  TransferFailed: { method: "transferLeadership", advice: "Check the status; retry." },
  SnapshotFailed: { method: "takeSnapshot", advice: "`message` says why, and `kind` names the case." },
  Compacted: { method: "committed", advice: "Read the current state." }
}

// Several of the key-value store's reasons share their advice.
const fixRequest = "Fix the request."
const splitRequest = "Split the request."
const reread = "Read the current state."
const freeSpace = "Delete keys or revoke leases."
const getNewLease = "Stop the work that needs the lease, and get a new one."

/** For the reasons that the key-value store adds to those of `RaftError`. */
const kvAdvice: Advice<Exclude<KvErrorReason, RaftError.RaftErrorReason | InvalidInput>> = {
  LockBusy: "Retry later.",
  ConditionFailed: reread,
  Compacted: reread,
  FutureRevision: reread,
  KeyNotFound: reread,
  LeaseExists: reread,
  LeaseLost: getNewLease,
  LeaseNotFound: getNewLease,
  LeaseFull: freeSpace,
  TooManyLeases: freeSpace,
  RangeTooLarge: splitRequest,
  ResultTooLarge: splitRequest,
  SchemaMismatch: fixRequest
}

/** For the causes that the key-value store adds to the group `InvalidInput`. */
const kvCauseAdvice: Advice<Exclude<InvalidInput["cause"], RaftError.SpecificReason>> = {
  InvalidKey: fixRequest,
  InvalidRevision: fixRequest,
  InvalidLimit: fixRequest,
  InvalidTtl: fixRequest,
  InvalidLeaseId: fixRequest,
  ValueTooLarge: splitRequest,
  TooManyOperations: splitRequest,
  DuplicateKey: fixRequest
}

// --- what the sources say about a reason ---------------------------------------------------------------

const { Compacted, MembershipRejected, SnapshotFailed, SpecificReason, TransferFailed } = RaftError

/** The class of each cause, and of each reason of `RaftError` that is not a group. */
const reasonClasses = [
  ...SpecificReason.members,
  Compacted,
  MembershipRejected,
  SnapshotFailed,
  TransferFailed
]

/** Returns the tags of a group's causes, or `undefined` if the reason is not a group. */
const causesOf = (tag: string): ReadonlyArray<string> | undefined => {
  const advice: Record<string, string> | undefined = causeAdvice[tag as Group["_tag"]]
  return advice === undefined ? undefined : Object.keys(advice)
}

/**
 * Enough for each case of a field to turn up. The seed is fixed, so that the page is the same in each run.
 */
const sampling = { count: 100, seed: 1 }

/** Random instances of a reason that is not a group, generated from the Schema of its class. */
const makeSamples = (tag: string): ReadonlyArray<Reason> => {
  const reasonClass = reasonClasses.find(({ identifier }) => identifier === tag)
  if (reasonClass === undefined) throw new Error(`Add the class ${tag} to reasonClasses`)
  return Effect.runSync(Arbitrary.sampleEffect(Arbitrary.schema(reasonClass), sampling))
}

/** The value that all samples have, or "either" if it depends on a field or, in a group, on the cause. */
const describeValues = (values: ReadonlyArray<string | boolean>): string =>
  new Set(values).size === 1 ? String(values[0]) : "either"

/** The files that declare the reasons, relative to `packages`. */
const errorFiles = globSync("core/src/internal/{raft,machines}/errors/*.ts", { cwd: packages })

/** Returns the file that declares a reason. A group is a type, and any other reason is a class. */
const findFile = (tag: string): string => {
  const isGroup = causesOf(tag) !== undefined
  if (isGroup) return "core/src/internal/machines/errors/Reasons.ts"
  const file = errorFiles.find((each) => read(each).includes(`export class ${tag} `))
  if (file === undefined) throw new Error(`No file in the core's folders "errors" declares the class ${tag}`)
  return file
}

/**
 * The words for the causes of `Raft.NodeStopped`. Throws if they no longer fit the table of `NodeStopped`.
 */
const describeRaftStops = (): string => {
  const firstFive = Object.keys(causeAdvice.NodeStopped).slice(0, 5)
  const ofRaft = raftStops.map(({ identifier }) => identifier)
  if (!isDeepStrictEqual(new Set(firstFive), new Set(ofRaft)))
    throw new Error(
      `The page says that the first five causes of NodeStopped are ${ofRaft.join(", ")}. Reorder causeAdvice, or correct describeRaftStops`
    )
  return "the first five causes"
}

// --- the tables ---------------------------------------------------------------------------------------

/** The columns that every table of `RaftError`'s reasons has. `describeReason` returns their cells. */
const reasonColumns = ["outcome", "isRetryable", "meaning", "what to do"]

const describeReason = (tag: string, advice: string): ReadonlyArray<string> => {
  const specificTags = causesOf(tag) ?? [tag]
  const samples = specificTags.flatMap(makeSamples)
  return [
    describeValues(samples.map(({ outcome }) => outcome)),
    describeValues(samples.map(({ isRetryable }) => isRetryable)),
    summaryOf(findFile(tag), tag),
    advice
  ]
}

/** A reason's name. That of a group links to the table of its causes. */
const formatName = (tag: string): string =>
  causesOf(tag) === undefined ? code(tag) : `[${code(tag)}](#${tag.toLowerCase()})`

const formatReasons = (heading: "reason" | "cause", adviceByTag: Record<string, string>): string =>
  table(
    [heading, ...reasonColumns],
    Object.entries(adviceByTag).map(([tag, advice]) => [formatName(tag), ...describeReason(tag, advice)])
  )

/** A heading and a table of causes for each group. */
const formatCauses = (): string =>
  joinBlocks(
    Object.entries(causeAdvice).flatMap(([group, advice]) => [
      `#### ${group}`,
      formatReasons("cause", advice)
    ])
  )

const formatOtherReasons = (): string =>
  table(
    ["reason", "method", ...reasonColumns],
    Object.entries(otherReasons).map(([tag, { advice, method }]) => [
      code(tag),
      code(method),
      ...describeReason(tag, advice)
    ])
  )

/** The docstring of `Overloaded.kind` is a Markdown list of the kinds. */
const formatOverloadKinds = (): string => listItemsOf(findFile("Overloaded"), "Overloaded", "kind").join("\n")

const formatKvReasons = (heading: "reason" | "cause", adviceByTag: Record<string, string>): string =>
  table(
    [heading, "meaning", "what to do"],
    Object.entries(adviceByTag).map(([tag, advice]) => [
      code(tag),
      summaryOf("kv/src/KvError.ts", tag),
      advice
    ])
  )
