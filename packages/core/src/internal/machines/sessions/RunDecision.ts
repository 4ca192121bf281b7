/**
 * Decides whether a command runs. It does not run if its timer is gone or not due, if its session or its
 * idempotency key already has a reply or refuses it, or if it is stale.
 *
 * Every replica asks when it applies the command's entry, and that is the decision that counts. A check on
 * arrival would pass both copies of a command that is retried while its first copy is uncommitted, because
 * the first has no reply yet. The leader of a SQL machine also asks earlier, to predict that decision before
 * it evaluates the command (runs its handler, and puts the writes into the entry). Such an entry is stale on
 * any state but the one that it was evaluated on.
 *
 * The `allow` rules and the quotas are not checked here. They are part of running the command, and their
 * refusal becomes its reply. So a duplicate in a session is refused too, even if its caller has gained access
 * in between.
 */
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import type { Envelope } from "../model/Envelope.ts"
import { toCall } from "../model/IdempotencyKey.ts"
import * as EntryResult from "./EntryResult.ts"
import type { KeyTable } from "./KeyTable.ts"
import type { SessionTable } from "./SessionTable.ts"

/** A command that may run. It comes from a caller or from the schedule. */
export interface Candidate extends Envelope {
  /** Present if the entry fires a timer: the id of that timer in the schedule. */
  readonly timerId?: string
}

/** What a decision depends on. */
export interface Tables {
  readonly schedule: {
    readonly get: (id: string) => { readonly state: string; readonly dueMillis: number } | undefined
  }
  readonly sessions: Pick<SessionTable, "findAnswer">
  readonly keys: Pick<KeyTable, "findReply">
  /** Whether the command is stale, and must be left to a later evaluation. Only a SQL machine has this. */
  readonly isStale?: ((command: Envelope, at: ApplyMeta) => boolean) | undefined
}

const run = { _tag: "Run" } as const

/** "Run", or the result that the entry has instead. */
type RunDecision =
  | typeof run
  | Extract<EntryResult.EntryResult, { readonly _tag: "Ignored" | "SessionAnswer" | "KeyReply" | "Stale" }>

/** Only reads the tables, so it is safe to call for a prediction. */
export const decideWhetherToRun = (tables: Tables, command: Candidate, at: ApplyMeta): RunDecision => {
  const { caller, key, session, timerId } = command
  if (timerId !== undefined) {
    const item = tables.schedule.get(timerId)
    // The timer may have been cancelled or fired since it was proposed. Or it may not be due yet, because the
    // leader can only estimate the timestamp that its entry will get. In that case the leader proposes
    // another entry.
    if (item?.state !== "Pending" || at.timestampMillis < item.dueMillis) return EntryResult.ignored
  }

  const answer = session && tables.sessions.findAnswer(session, at)
  if (answer !== undefined) return { _tag: "SessionAnswer", answer }

  const reply = key && tables.keys.findReply(toCall(key, caller))
  if (reply !== undefined) return { _tag: "KeyReply", reply }

  // This check must come last. The leader proposes a duplicate without evaluating it, and such an entry
  // counts as stale. If this check came first, every attempt would be stale, and the caller would never get
  // the kept reply.
  return tables.isStale?.(command, at) === true ? EntryResult.stale : run
}
