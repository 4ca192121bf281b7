/**
 * Stores the blanket holds of `Upgrade.ts`. With such a hold, a workflow from an earlier release keeps every
 * workflow that may be its child.
 *
 * Each hold is stored as a bookkeeping request (see `Bookkeeping.ts`). Snapshots of earlier releases contain
 * that form, so it can't change. Only `encode` and `decode` know which field of the request stores what, and
 * the other files see a {@link BlanketHold}.
 */
import { type Request, Tags } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Bookkeeping from "./Bookkeeping.ts"

/**
 * What the upgrade is doing with the holder. It has yet to wake a `Waiting` one, and has recently woken a
 * `Replaying` one. It does nothing with an `Idle` one, which has failed, or has been running for a while.
 */
export type Phase = "Waiting" | "Replaying" | "Idle"

export interface BlanketHold {
  /** The current run of the workflow that has this hold. */
  readonly holder: Request
  /**
   * The id that the holder's run had when the hold was added, under which the hold is stored. It differs from
   * `holder.id` once a restart has replaced that run.
   */
  readonly originalRunId: string
  readonly phase: Phase
  /** The hold _covers_, and so keeps, every workflow that has ended at or before this time. */
  readonly coversUntilMillis: number
  /** The holder's executions up to this delivery index are old ones (see `Upgrade.ts`). */
  readonly lastOldDelivery: number
}

// --- the stored form ------------------------------------------------------------------------------------

const keyPrefix = `${Tags.blanketHold}/`

// The holds in each phase are addressed to one entity, so that the index of entities lists them in order.
const entityType = "Workflow/-/Upgrade"
const entityIdOf: Readonly<Record<Phase, string>> = { Waiting: "waiting", Replaying: "replaying", Idle: "" }
const phaseOf: Readonly<Record<string, Phase>> = { waiting: "Waiting", replaying: "Replaying", "": "Idle" }

const encode = (hold: BlanketHold) => ({
  parent: hold.holder.primaryKey,
  primaryKey: keyPrefix + hold.originalRunId,
  entityId: entityIdOf[hold.phase],
  endedMillis: hold.coversUntilMillis,
  position: hold.lastOldDelivery
})

/** The holder is always found, because deleting a workflow also deletes its hold. */
const decode = (messages: Messages, stored: Request): BlanketHold => ({
  holder: messages.withKey(stored.parent)!,
  originalRunId: stored.primaryKey!.slice(keyPrefix.length),
  phase: phaseOf[stored.entityId]!,
  coversUntilMillis: stored.endedMillis!,
  lastOldDelivery: stored.position
})

// --- changes --------------------------------------------------------------------------------------------

export const add = (messages: Messages, hold: BlanketHold): void => {
  const { shard } = hold.holder
  Bookkeeping.addWithPosition(messages, { shard, entityType, tag: Tags.blanketHold, ...encode(hold) })
}

/** Stores a changed hold, which then comes last in its phase. */
export const update = (messages: Messages, hold: BlanketHold): void =>
  messages.replace({ ...storedRequestOf(messages, hold), ...encode(hold) })

export const remove = (messages: Messages, hold: BlanketHold): void =>
  messages.remove(storedRequestOf(messages, hold))

const storedRequestOf = (messages: Messages, hold: BlanketHold): Request =>
  messages.withKey(encode(hold).primaryKey)!

// --- lookups --------------------------------------------------------------------------------------------

/** The hold whose `holder` is this run. */
export const withHolder = (messages: Messages, run: Request): BlanketHold | undefined => {
  // Once the upgrade is over, this spares each reply the search through the run's links.
  if (messages.workflows.blanketHolds.size === 0) return undefined
  const stored = Bookkeeping.ownedBy(messages, run).find(({ tag }) => tag === Tags.blanketHold)
  return stored === undefined ? undefined : decode(messages, stored)
}

export const withOriginalRunId = (messages: Messages, runId: string): BlanketHold | undefined => {
  const stored = messages.withKey(keyPrefix + runId)
  return stored === undefined ? undefined : decode(messages, stored)
}

/** The first `limit` holds in this phase, in the order in which they have entered it. */
export const inPhase = (messages: Messages, phase: Phase, limit = Infinity): ReadonlyArray<BlanketHold> => {
  const stored = messages.eachOfEntity(entityType, entityIdOf[phase]).take(limit)
  return Array.from(stored, (request) => decode(messages, request))
}

/** The hold with the latest `coversUntilMillis`. It covers every workflow that any other hold covers. */
export const newest = (messages: Messages): BlanketHold | undefined => {
  const stored = messages.workflows.blanketHolds.last()
  return stored === undefined ? undefined : decode(messages, stored)
}

/** Whether there is a hold, and it keeps this run or tombstone. */
export const covers = (hold: BlanketHold | undefined, { endedMillis }: Request): boolean =>
  hold !== undefined && endedMillis !== null && endedMillis <= hold.coversUntilMillis

/** Yields the holders with `fromMillis <= coversUntilMillis < beforeMillis`, newest first. */
export function* holdersBetween(
  messages: Messages,
  { beforeMillis, fromMillis }: { readonly fromMillis: number; readonly beforeMillis: number }
): Generator<Request> {
  const isTooNew = (stored: Request): boolean => decode(messages, stored).coversUntilMillis >= beforeMillis
  for (const stored of messages.workflows.blanketHolds.before(isTooNew)) {
    const { coversUntilMillis, holder } = decode(messages, stored)
    if (coversUntilMillis < fromMillis) return
    yield holder
  }
}
