/** The reasons of `RaftError` and `KvError`. The advice is written here; the compiler demands one for each reason. */
import { readdirSync } from "node:fs"
import * as path from "node:path"
import { RaftErrorReason } from "../../../packages/core/src/RaftError.ts"
import type { KvErrorReason } from "../../../packages/kv/src/KvError.ts"
import { packages, read, summaryOf } from "./Source.ts"
import { code, table } from "./Table.ts"

type RaftTag = RaftErrorReason["_tag"]

const raftAdvice: Record<RaftTag, string> = {
  NotLeader: "Retry at the leader.",
  NoLeader: "Check the quorum; retry.",
  Unreachable: "Check endpoints and certificates.",
  Lagging: "Use another node.",
  ShuttingDown: "Use another node.",
  Overloaded: "Retry with backoff and jitter. See [overload](../concepts/overload.md).",
  QuotaExceeded: "Delete data, or raise the quota.",
  OutcomeUnknown:
    "Retry with the same idempotency key. Without one, first read whether the command was applied.",
  SessionExpired: "Read before you retry.",
  AlreadyAcknowledged: "Fix the client.",
  CommandTooLarge: "Split it.",
  AnswerTooLarge: "Ask for less.",
  InvalidCommand: "Fix the caller.",
  InvalidQuery: "Fix the caller.",
  InvalidReply: "Update the caller.",
  ApiMismatch: "Finish the deploy; retry.",
  QueryTooExpensive: "Add an index, or ask for less. If the disk is nearly full, free space.",
  IdempotencyKeyReused: "Use a new key.",
  QueryStalled: "Retry only a fast query.",
  InvalidArgument: "Fix the caller.",
  CommandFailed: "Fix the handler.",
  Forbidden: "Use another certificate.",
  AccessDenied: "Check credentials and roles.",
  MembershipRejected: "See `rejection`.",
  TransferFailed: "Check the status; retry.",
  StaleToken: "Stop the task.",
  MachineNotActive: "Add the machine to the list of every node, or stop using it if it was removed.",
  VersionNotActive: "Finish the upgrade.",
  Compacted: "Read the current state.",
  StorageFailure: "Fix the disk; restart.",
  MachineFailure: "Fix the state machine.",
  MigrationPending: "Retry.",
  MigrationFailed: "Correct it.",
  MigrationChanged: "Undo the edit.",
  EngineMismatch: "Follow the steps in the message.",
  BinaryTooOld: "Start a newer binary.",
  StateDiverged: "Start it with the majority's binary, or replace it.",
  HistoryChanged: "Start only this node with the binary that the message names.",
  DuplicateNode: "Stop the copy.",
  InvariantBroken: "Report it."
}

const fix = "Fix the request"
const split = "Split the request"
const reread = "Read the current state, then decide"
const room = "Delete keys or revoke leases"
const regrant = "Stop the work that needs the lease, and get a new one"
const credentials = "Check certificates, credentials and the cluster's name"
const later = "Retry later"

const kvAdvice: Record<KvErrorReason["_tag"], string> = {
  Unavailable: later,
  LockBusy: later,
  OutcomeUnknown: reread,
  ConditionFailed: reread,
  Compacted: reread,
  FutureRevision: reread,
  KeyNotFound: reread,
  LeaseExists: reread,
  LeaseLost: regrant,
  LeaseNotFound: regrant,
  QuotaExceeded: room,
  LeaseFull: room,
  TooManyLeases: room,
  ValueTooLarge: split,
  TooManyOperations: split,
  RangeTooLarge: split,
  ResultTooLarge: split,
  KeyInvalid: fix,
  RevisionInvalid: fix,
  LimitInvalid: fix,
  LeaseInvalid: fix,
  LeaseIdInvalid: fix,
  DuplicateKey: fix,
  SchemaMismatch: fix,
  Forbidden: credentials,
  AccessDenied: credentials,
  Refused: credentials
}

/** Asks the real getter, with two values of each field on which its result can depend. */
const describe = (tag: RaftTag, property: "outcome" | "isRetryable"): string => {
  const { prototype } = RaftErrorReason.members.find(({ identifier }) => identifier === tag)!
  const [first, second] = [false, true].map((flag) => {
    const fields = {
      hasBegun: flag,
      isApplied: flag,
      isRemoved: flag,
      waitedMillis: Number(flag),
      rejection: { _tag: flag ? "ChangeInFlight" : "NotAMember" },
      ...(tag === "SessionExpired" && { outcome: flag ? "unknown" : "none" })
    }
    return (Object.setPrototypeOf(fields, prototype) as RaftErrorReason)[property]
  })
  return first === second ? String(first) : "either"
}

const folder = "core/src/internal/raft/errors"

const findFile = (tag: string): string =>
  readdirSync(path.join(packages, folder))
    .map((name) => `${folder}/${name}`)
    .find((file) => read(file).includes(`export class ${tag} `))!

export const raftErrors = (): string =>
  table(
    ["reason", "outcome", "isRetryable", "meaning and what to do"],
    Object.entries(raftAdvice).map(([tag, advice]) => [
      code(tag),
      describe(tag as RaftTag, "outcome"),
      describe(tag as RaftTag, "isRetryable"),
      `${summaryOf(findFile(tag), tag)} **${advice}**`
    ])
  )

export const kvErrors = (): string =>
  Array.from(
    Map.groupBy(Object.entries(kvAdvice), ([, advice]) => advice),
    ([advice, reasons]) => `- **${advice}:**\n  ${reasons.map(([tag]) => code(tag)).join(", ")}.`
  ).join("\n")
