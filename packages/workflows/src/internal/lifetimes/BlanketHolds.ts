/**
 * Stores the blanket holds of `Upgrade.ts`. With such a hold, a workflow from an earlier release keeps every
 * workflow that may be its child.
 *
 * Each hold is stored as a bookkeeping request (see `Bookkeeping.ts`) that its holder owns. Snapshots contain
 * that form, so it can't change, and the other files see only {@link BlanketHold}:
 *
 * ```text
 * in BlanketHold      in the stored request
 * key                 primaryKey
 * holder              parent, which is the primary key of the holder's run
 * phase               entityId, so that the index of entities lists the holds of each phase in order
 * coversUntilMillis   endedMillis, by which `WorkflowIndex` sorts the holds
 * firstNewDelivery    position + 1
 * ```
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
  /** Identifies the stored hold. It stays the same even if a restart replaces the holder's run. */
  readonly key: string
  /** The current run of the workflow that has this hold. */
  readonly holder: Request
  readonly phase: Phase
  /** The hold _covers_, and so keeps, every workflow that has ended at or before this time. */
  readonly coversUntilMillis: number
  /**
   * A runner executes a run once for each of its delivery indexes (see `Message.ts`). An execution with this
   * index or a higher one has begun after the upgrade, and so stores a link to each child that it asks for.
   */
  readonly firstNewDelivery: number
}

// --- changes --------------------------------------------------------------------------------------------

export const add = (messages: Messages, hold: Omit<BlanketHold, "key">): void => {
  const { coversUntilMillis, firstNewDelivery, holder, phase } = hold
  const fields = {
    shard: holder.shard,
    entityType,
    entityId: entityIds[phase],
    tag: Tags.blanketHold,
    primaryKey: keyOf(holder.id),
    parent: holder.primaryKey
  }
  // `Bookkeeping.add` stores the index as `position`, and the time as `endedMillis`.
  Bookkeeping.add(messages, fields, { index: firstNewDelivery - 1, timestampMillis: coversUntilMillis })
}

/** Stores these changes of a hold, which then comes last in its phase. */
export const update = (
  messages: Messages,
  hold: BlanketHold,
  changes: Partial<Pick<BlanketHold, "firstNewDelivery" | "phase">>
): void => {
  const { firstNewDelivery, key, phase } = { ...hold, ...changes }
  messages.replace({ ...messages.withKey(key)!, entityId: entityIds[phase], position: firstNewDelivery - 1 })
}

export const remove = (messages: Messages, { key }: BlanketHold): void =>
  messages.remove(messages.withKey(key)!)

// --- lookups --------------------------------------------------------------------------------------------

/** The hold that was added for the run with this request id. */
export const ofRun = (messages: Messages, runId: string): BlanketHold | undefined => {
  const stored = messages.withKey(keyOf(runId))
  return stored === undefined ? undefined : decode(messages, stored)
}

/** The first `limit` holds in this phase, in the order in which they have entered it. */
export const inPhase = (messages: Messages, phase: Phase, limit = Infinity): ReadonlyArray<BlanketHold> => {
  const stored = messages.eachOfEntity(entityType, entityIds[phase]).take(limit)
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
  const isTooNew = (stored: Request): boolean => stored.endedMillis! >= beforeMillis
  for (const stored of messages.workflows.blanketHolds.before(isTooNew)) {
    const { coversUntilMillis, holder } = decode(messages, stored)
    if (coversUntilMillis < fromMillis) return
    yield holder
  }
}

// --- the stored form ------------------------------------------------------------------------------------

const entityType = "Workflow/-/Upgrade"
const entityIds: Readonly<Record<Phase, string>> = { Waiting: "waiting", Replaying: "replaying", Idle: "" }

const keyOf = (runId: string): string => `${Tags.blanketHold}/${runId}`

const phaseOf = ({ entityId }: Request): Phase => {
  if (entityId === entityIds.Waiting) return "Waiting"
  return entityId === entityIds.Replaying ? "Replaying" : "Idle"
}

/** The holder is always stored, because deleting a workflow also deletes the requests that it owns. */
const decode = (messages: Messages, stored: Request): BlanketHold => ({
  key: stored.primaryKey!,
  holder: messages.withKey(stored.parent)!,
  phase: phaseOf(stored),
  coversUntilMillis: stored.endedMillis!,
  firstNewDelivery: stored.position + 1
})
