/**
 * What an entry says by itself, for an operator who reads the log. Only applying it tells whether it was
 * stale or a duplicate.
 */
import type { Caller } from "../../../Caller.ts"
import * as EvaluatedCommand from "../database/EvaluatedCommand.ts"
import { isBuiltIn, type Machine } from "../definition/Machine.ts"
import { describeBatch } from "../definition/MigrationList.ts"
import * as Sender from "../model/Sender.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as ScheduleEntry from "../schedule/ScheduleEntry.ts"
import { decodeEntry } from "../database/MigrationHistory.ts"
import { parseEntry } from "../replica/Commands.ts"
import { Kind } from "../model/EntryKinds.ts"

export interface EntrySummary {
  /** The name of a command, or in parentheses what else the entry does. */
  readonly command: string
  readonly caller?: Pick<Caller, "id" | "kind">
  /** Only for a database. Includes the rows that triggers and foreign keys have changed. */
  readonly changedRows?: number
  /** Only for a database: the tag of the command's error, or "Defect". */
  readonly error?: string
}

/** Returns `undefined` for the node's own housekeeping. A command has no name without its `machine`. */
export const summarize = (entry: LogEntry, machine: Machine | undefined): EntrySummary | undefined => {
  const envelope = parseEntry(entry)
  if (envelope === undefined) {
    const text = describeOther(entry)
    return text === undefined ? undefined : { command: `(${text})` }
  }
  const { id, kind } =
    entry.kind === Kind.Schedule ? Sender.timer : (envelope.caller ?? Sender.anonymousOperator)
  const caller = { kind, id }
  if (machine?.isDatabase !== true) {
    return { command: machine?.nameItem(false, envelope.body) ?? "(command)", caller }
  }
  const evaluated = EvaluatedCommand.decode(envelope)
  if (evaluated === undefined) return undefined
  const { _tag, errorTag, outcome, writes } = evaluated
  return {
    // The log does not record roles, but only an operator can send the built-in command.
    ...(isBuiltIn(_tag)
      ? { command: "(sql --write)", caller: { kind: "operator", id } }
      : { command: _tag, caller }),
    changedRows: writes.byteLength === 0 ? 0 : machine.evaluation!.countChanges(writes),
    ...(outcome !== "Success" && { error: errorTag || outcome })
  }
}

const describeOther = ({ kind, payload }: LogEntry): string | undefined => {
  if (kind === "Configuration") return "membership change"
  if (kind === Kind.Schedule) return `schedule: ${ScheduleEntry.decode(payload)._tag}`
  if (kind === Kind.Upgrade) {
    const version = UpgradeEntry.fromPayload(payload)
    return version === UpgradeEntry.removed ? "removal of the machine" : `version ${version}`
  }
  if (kind !== Kind.Migration) return undefined
  const { change, engine } = decodeEntry(payload)
  if (change === "None") return `change to ${engine.name} of ${engine.runtime}`
  return change === "Retry" ? "retry of migrations" : describeBatch(change)
}
