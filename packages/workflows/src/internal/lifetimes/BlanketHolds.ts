/**
 * Stores the blanket holds of `Upgrade.ts`. With such a hold, a workflow from an earlier release keeps every
 * workflow that may be its child.
 *
 * Each hold is stored as a bookkeeping request (see `Bookkeeping.ts`). Snapshots of earlier releases contain
 * that form, so it can't change. Only this file knows which field of the request stores what, and the other
 * files see a {@link BlanketHold}.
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
  /** The primary key under which the hold is stored. */
  readonly key: string
  readonly phase: Phase
  /** The hold _covers_, and so keeps, every workflow that has ended at or before this time. */
  readonly coversUntilMillis: number
  /**
   * Whether the holder's latest execution (a pass through its function) is _old_: it had already begun when
   * the hold was added. An execution that began later is _new_.
   */
  readonly isExecutionOld: boolean
}

// --- the stored form ------------------------------------------------------------------------------------

const keyPrefix = `${Tags.blanketHold}/`

// The holds in each phase are addressed to one entity, so that the index of entities lists them in order.
const entityType = "Workflow/-/Upgrade"
const entityIdOf: Readonly<Record<Phase, string>> = { Waiting: "waiting", Replaying: "replaying", Idle: "" }
const phaseOf: Readonly<Record<string, Phase>> = { waiting: "Waiting", replaying: "Replaying", "": "Idle" }

/**
 * A run's _delivery index_ is the log index at which it was last handed to a runner. A timer, an approval or
 * a retry begins a new execution, and raises that index.
 */
const deliveryIndexOf = (run: Request): number => run.position

const decode = (messages: Messages, stored: Request): BlanketHold => {
  // The holder is always found, because deleting a workflow also deletes its hold.
  const holder = messages.withKey(stored.parent)!
  // A hold is never delivered. Its `position` stores the last delivery index at which an execution is old.
  const lastOldIndex = stored.position
  return {
    holder,
    key: stored.primaryKey!,
    phase: phaseOf[stored.entityId]!,
    coversUntilMillis: stored.endedMillis!,
    isExecutionOld: deliveryIndexOf(holder) <= lastOldIndex
  }
}

// --- changes --------------------------------------------------------------------------------------------

/** Adds a hold. The holder's latest execution is old, and each later one will be new. */
export const add = (
  messages: Messages,
  { coversUntilMillis, holder, phase }: Pick<BlanketHold, "coversUntilMillis" | "holder" | "phase">
): void => {
  const lastOldIndex = deliveryIndexOf(holder)
  Bookkeeping.addWithPosition(messages, {
    shard: holder.shard,
    entityType,
    entityId: entityIdOf[phase],
    tag: Tags.blanketHold,
    primaryKey: keyPrefix + holder.id,
    parent: holder.primaryKey,
    endedMillis: coversUntilMillis,
    position: lastOldIndex
  })
}

/** Changes the hold's phase. {@link inPhase} lists it after the holds that already have that phase. */
export const setPhase = (messages: Messages, { key }: BlanketHold, phase: Phase): void =>
  messages.replace({ ...messages.withKey(key)!, entityId: entityIdOf[phase] })

/**
 * Sets `isExecutionOld` to false, for a new execution that reuses the holder's delivery index. If that index
 * is 70, only the executions up to index 69 are old from now on.
 */
export const markExecutionAsNew = (messages: Messages, { holder, key }: BlanketHold): void => {
  const lastOldIndex = deliveryIndexOf(holder) - 1
  messages.replace({ ...messages.withKey(key)!, position: lastOldIndex })
}

export const remove = (messages: Messages, { key }: BlanketHold): void =>
  messages.remove(messages.withKey(key)!)

// --- lookups --------------------------------------------------------------------------------------------

/** The hold whose `holder` is this run. */
export const withHolder = (messages: Messages, run: Request): BlanketHold | undefined => {
  // Once the upgrade is over, this spares each reply the search through the run's links.
  if (messages.workflows.blanketHolds.size === 0) return undefined
  const stored = Bookkeeping.ownedBy(messages, run).find(({ tag }) => tag === Tags.blanketHold)
  return stored === undefined ? undefined : decode(messages, stored)
}

/** The hold that was added for the run with this id. A restart may have replaced that run since. */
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
  // The set is sorted by `coversUntilMillis`. `before` walks it backwards, from the last hold that isn't too
  // new.
  const newestFirst = messages.workflows.blanketHolds.before(isTooNew)
  for (const stored of newestFirst) {
    const { coversUntilMillis, holder } = decode(messages, stored)
    if (coversUntilMillis < fromMillis) return
    yield holder
  }
}
