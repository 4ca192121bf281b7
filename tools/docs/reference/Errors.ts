/**
 * The reasons of `RaftError` and `KvError`. The advice is written here; the compiler demands one for each
 * reason.
 */
import { readdirSync } from "node:fs"
import * as path from "node:path"
import * as RaftError from "../../../packages/core/src/RaftError.ts"
import type { InvalidInput, KvErrorReason } from "../../../packages/kv/src/KvError.ts"
import { packages, read, summaryOf } from "./Source.ts"
import { code, table } from "./Table.ts"

type Advice<Reason extends { readonly _tag: string }> = Record<Reason["_tag"], string>
type Group = Extract<RaftError.RaftErrorReason, { readonly cause: RaftError.SpecificReason }>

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

const otherAdvice: Advice<Exclude<RaftError.AnyReason, RaftError.RaftErrorReason>> = {
  MembershipRejected: "`message` says why, and `rejection._tag` names the case.",
  TransferFailed: "Check the status; retry.",
  Compacted: "Read the current state."
}

const fix = "Fix the request"
const split = "Split the request"
const reread = "Read the current state, then decide"
const freeSpace = "Delete keys or revoke leases"
const regrant = "Stop the work that needs the lease, and get a new one"
const later = "Retry later"

const kvAdvice: Advice<Exclude<KvErrorReason, RaftError.RaftErrorReason | InvalidInput>> = {
  LockBusy: later,
  ConditionFailed: reread,
  Compacted: reread,
  FutureRevision: reread,
  KeyNotFound: reread,
  LeaseExists: reread,
  LeaseLost: regrant,
  LeaseNotFound: regrant,
  LeaseFull: freeSpace,
  TooManyLeases: freeSpace,
  RangeTooLarge: split,
  ResultTooLarge: split,
  SchemaMismatch: fix
}

const kvCauseAdvice: Advice<Exclude<InvalidInput["cause"], RaftError.SpecificReason>> = {
  InvalidKey: fix,
  InvalidRevision: fix,
  InvalidLimit: fix,
  InvalidTtl: fix,
  InvalidLeaseId: fix,
  ValueTooLarge: split,
  TooManyOperations: split,
  DuplicateKey: fix
}

const { Compacted, MembershipRejected, SpecificReason, TransferFailed } = RaftError
const classes = [...SpecificReason.members, Compacted, MembershipRejected, TransferFailed]

const causesOf = (tag: string): Record<string, string> | undefined => causeAdvice[tag as Group["_tag"]]

/**
 * Asks the real getter of the reason or of all its causes, with two values of each field on which its result
 * can depend.
 */
const describe = (tag: string, property: "outcome" | "isRetryable"): string => {
  const values = Object.keys(causesOf(tag) ?? { [tag]: "" }).flatMap((name) =>
    [false, true].map((flag) => {
      const fields = {
        hasBegun: flag,
        isApplied: flag,
        isRemoved: flag,
        waitedMillis: Number(flag),
        rejection: { _tag: flag ? "ChangeInFlight" : "NotAMember" },
        ...(name === "SessionExpired" && { outcome: flag ? "unknown" : "none" })
      }
      const { prototype } = classes.find(({ identifier }) => identifier === name)!
      return String((Object.setPrototypeOf(fields, prototype) as RaftError.AnyReason)[property])
    })
  )
  return new Set(values).size === 1 ? values[0]! : "either"
}

const files = ["raft", "machines"]
  .map((tier) => `core/src/internal/${tier}/errors`)
  .flatMap((folder) => readdirSync(path.join(packages, folder)).map((name) => `${folder}/${name}`))

/** The last one, because `NodeStopped` has more causes above Raft than in it. */
const findFile = (tag: string): string =>
  files.findLast((file) => new RegExp(`export (class|type) ${tag} `).test(read(file)))!

const toTable = (heading: string, advice: Record<string, string>): string =>
  table(
    [heading, "outcome", "isRetryable", "meaning and what to do"],
    Object.entries(advice).map(([tag, todo]) => [
      causesOf(tag) === undefined ? code(tag) : `[${code(tag)}](#${tag.toLowerCase()})`,
      describe(tag, "outcome"),
      describe(tag, "isRetryable"),
      `${summaryOf(findFile(tag), tag)} **${todo}**`
    ])
  )

export const methodErrors = (): string => toTable("reason", methodAdvice)

export const causes = (): string =>
  Object.entries(causeAdvice)
    .map(([group, advice]) => `#### ${group}\n\n${toTable("cause", advice)}`)
    .join("\n\n")

export const otherErrors = (): string => toTable("reason", otherAdvice)

/** The list in the docstring of `Overloaded.kind`. */
export const overloadKinds = (): string =>
  read(findFile("Overloaded"))
    .replaceAll(/\n *\* {3}/g, " ")
    .match(/- `\w+`: .*/g)!
    .join("\n")

export const kvErrors = (): string => toList(kvAdvice)

export const kvCauses = (): string => toList(kvCauseAdvice)

const toList = (byTag: Record<string, string>): string =>
  Array.from(
    Map.groupBy(Object.entries(byTag), ([, advice]) => advice),
    ([advice, reasons]) => `- **${advice}:**\n  ${reasons.map(([tag]) => code(tag)).join(", ")}.`
  ).join("\n")
