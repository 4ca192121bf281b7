/**
 * Decides whether a command runs. Every replica asks when it applies the command's entry, and that decision
 * counts. The leader of a SQL machine also asks before it evaluates the command, to predict that decision.
 *
 * The `allow` rules and the quotas are checked later, as part of running the command, and their refusal is
 * its reply.
 */
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import type { Envelope } from "../model/Envelope.ts"
import { toCall } from "../model/IdempotencyKey.ts"
import * as EntryResult from "./EntryResult.ts"
import type { KeyTable } from "./KeyTable.ts"
import type { SessionTable } from "./SessionTable.ts"

/** A command of a caller or of the schedule. */
export interface Candidate extends Envelope {
  /** The item of the schedule that the entry fires. */
  readonly timerId?: string
}

/** What a decision depends on. */
export interface Tables {
  readonly schedule: {
    readonly get: (id: string) => { readonly state: string; readonly dueMillis: number } | undefined
  }
  readonly sessions: Pick<SessionTable, "findAnswer">
  readonly keys: Pick<KeyTable, "findReply">
  /** Whether the command must be left to a later evaluation. Only a SQL machine has this. */
  readonly isStale?: ((command: Envelope, at: ApplyMeta) => boolean) | undefined
}

const run = { _tag: "Run" } as const

/** "Run", or the result that the entry has instead. */
type RunDecision =
  | typeof run
  | Extract<EntryResult.EntryResult, { readonly _tag: "Ignored" | "SessionAnswer" | "KeyReply" | "Stale" }>

/** Changes no table. */
export const decideWhetherToRun = (tables: Tables, command: Candidate, at: ApplyMeta): RunDecision => {
  const { caller, key, session, timerId } = command
  if (timerId !== undefined) {
    const item = tables.schedule.get(timerId)
    // The leader only estimates the timestamp of its entry. If that is too early, it proposes another one.
    if (item?.state !== "Pending" || at.timestampMillis < item.dueMillis) return EntryResult.ignored
  }

  const answer = session && tables.sessions.findAnswer(session, at)
  if (answer !== undefined) return { _tag: "SessionAnswer", answer }

  const reply = key && tables.keys.findReply(toCall(key, caller))
  if (reply !== undefined) return { _tag: "KeyReply", reply }

  // This comes last, because the leader does not evaluate a duplicate. Its entry would be stale at every
  // attempt.
  return tables.isStale?.(command, at) === true ? EntryResult.stale : run
}
