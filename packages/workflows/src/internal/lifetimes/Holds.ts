/**
 * Stores which workflows have asked for a child that someone else has started. A link is a request to a child
 * that names a parent, and the child is kept for as long as that parent can be replayed (see
 * `Lifetimes.ts`).
 *
 * Suppose that Order has started Charge, and that Receipt asks for Charge after it has ended. Effect stores
 * nothing about that, because Receipt's request is a duplicate, and gets the result at once. Charge could
 * then expire while Receipt sleeps, and Receipt's replay would charge again. So the state machine stores a
 * _hold_: a link from Charge to Receipt. It lasts until Receipt completes, or either workflow expires.
 *
 * A hold is stored as a bookkeeping request (see `Bookkeeping.ts`) to the child, which the parent owns. Its
 * tag says whether the parent waits for the child's result, or has detached the child.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import {
  isSettled,
  isWorkflowRun,
  type Moment,
  type NewRequest,
  type Request,
  Tags
} from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { isDetached } from "../workflows/Runs.ts"
import * as Bookkeeping from "./Bookkeeping.ts"

/** Adds a hold if an unfinished workflow has sent `duplicate` to ask for `child`, and needs one. */
export const addForDuplicate = (
  messages: Messages,
  duplicate: NewRequest,
  child: Request,
  meta: ApplyMeta
): void => {
  const parent = messages.withKey(duplicate.parent)
  if (!isWorkflowRun(duplicate) || parent === undefined || isSettled(parent)) return
  const isStarter = duplicate.parent === child.parent
  const starterGetsNoHold = meta.machineVersion < 3
  if ((isStarter && starterGetsNoHold) || !isNeeded(duplicate, child)) return
  // If the number of shards has changed since the child started, the duplicate names another shard.
  add(messages, { ...duplicate, shard: child.shard }, meta)
}

/**
 * Whether the parent that asks for `child` with this request needs a hold. The child's starter usually
 * doesn't, because the child's run is a link to it. But if it has detached the child and now waits for it,
 * that link says "detached", and would let an operator delete or retry a child whose result is in use.
 */
export const isNeeded = (request: NewRequest, child: Request): boolean => {
  const asksForItself = request.parent === child.primaryKey
  if (asksForItself) return false
  const isStarter = request.parent === child.parent
  if (!isStarter) return true
  return isDetached(child) && !isDetached(request)
}

/** Stores a hold with the same child and the same parent as `link`, which need not be stored itself. */
export const add = (messages: Messages, link: NewRequest, now: Moment): void => {
  const { entityId, entityType, parent, shard } = link
  const hold = { shard, entityType, entityId, tag: tagOf(link), primaryKey: keyOf(link), parent }
  Bookkeeping.add(messages, hold, now)
}

const tagOf = (link: NewRequest): string => (isDetached(link) ? Tags.detachedHold : Tags.hold)

/** The primary key of the hold that has the same child and the same parent as `link`. */
export const keyOf = (link: NewRequest): string =>
  `${link.entityType}/${link.entityId}/${tagOf(link)}/${link.parent}`

/** Whether the parent that asks for a child with this request already has a hold on it. */
export const existsFor = (messages: Messages, request: NewRequest): boolean =>
  messages.withKey(keyOf(request)) !== undefined

/** Whether this request is the hold of a parent that waits for the child's result. */
export const isOfWaitingParent = ({ tag }: Request): boolean => tag === Tags.hold
