/**
 * Describes a log entry in one line, for an operator who lists the log of an archive.
 *
 * The summary has only what the entry itself says. A listed command may have had no effect, because only
 * applying the log would show that it was a duplicate, or that it was stale (its handler ran on another
 * state).
 */
import type { Caller } from "../../../Caller.ts"
import * as EvaluatedCommand from "../database/EvaluatedCommand.ts"
import { isBuiltIn, type Machine } from "../definition/Machine.ts"
import { describeBatch } from "../definition/MigrationList.ts"
import type { Envelope } from "../model/Envelope.ts"
import * as Sender from "../model/Sender.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as ScheduleEntry from "../schedule/ScheduleEntry.ts"
import { decodeEntry } from "../database/MigrationHistory.ts"
import { parseEntry } from "../replica/Commands.ts"
import { Kind } from "../model/EntryKinds.ts"

export interface EntrySummary {
  /** The name of the command. For any other entry, a description in parentheses. */
  readonly command: string
  readonly caller?: Pick<Caller, "id" | "kind">
  /** Only for a SQL machine. Includes the rows that triggers and foreign keys have changed. */
  readonly changedRows?: number
  /** Only for a failed command of a SQL machine: the tag of its error, or "Defect" if it has none. */
  readonly error?: string
}

/**
 * Returns `undefined` for an entry that is of no interest to an operator, such as a no-op or the upkeep of a
 * session. `machine` is the entry's state machine, if the caller has its code. Without it, a command is shown
 * as "(command)".
 */
export const summarize = (entry: LogEntry, machine: Machine | undefined): EntrySummary | undefined => {
  const envelope = parseEntry(entry)
  if (envelope === undefined) {
    const description = describeNonCommand(entry)
    return description === undefined ? undefined : { command: `(${description})` }
  }
  const { id, kind } =
    entry.kind === Kind.Schedule ? Sender.timer : (envelope.caller ?? Sender.anonymousOperator)
  const caller = { kind, id }
  if (machine?.isDatabase === true) return summarizeSqlCommand(envelope, machine, caller)
  // An in-memory command is encoded like a scheduled one. `false` says that it is not a job.
  return { command: machine?.nameItem(false, envelope.body) ?? "(command)", caller }
}

/**
 * The entry of a SQL command has what its handler did on the leader. Returns `undefined` if the leader did
 * not run the handler, for example because the command was a duplicate.
 */
const summarizeSqlCommand = (
  envelope: Envelope,
  machine: Machine,
  caller: Pick<Caller, "id" | "kind">
): EntrySummary | undefined => {
  const evaluated = EvaluatedCommand.decode(envelope)
  if (evaluated === undefined) return undefined
  const { _tag, errorTag, outcome, writes } = evaluated
  return {
    // The log does not record the caller's role, but only an operator can send the built-in command.
    ...(isBuiltIn(_tag)
      ? { command: "(sql --write)", caller: { kind: "operator", id: caller.id } }
      : { command: _tag, caller }),
    changedRows: writes.byteLength === 0 ? 0 : machine.evaluation!.countChanges(writes),
    ...(outcome !== "Success" && { error: errorTag || outcome })
  }
}

const describeNonCommand = ({ kind, payload }: LogEntry): string | undefined => {
  switch (kind) {
    case "Configuration":
      return "membership change"
    case Kind.Schedule:
      return `schedule: ${ScheduleEntry.decode(payload)._tag}`
    case Kind.Upgrade: {
      const version = UpgradeEntry.fromPayload(payload)
      return version === UpgradeEntry.removed ? "removal of the state machine" : `version ${version}`
    }
    case Kind.Migration: {
      const { change, engine } = decodeEntry(payload)
      // With "None", the entry runs no migration. A new leader only announces its SQLite version.
      if (change === "None") return `change to ${engine.name} of ${engine.runtime}`
      return change === "Retry" ? "retry of migrations" : describeBatch(change)
    }
    default:
      return undefined
  }
}
