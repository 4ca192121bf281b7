/**
 * Finds the workflows above a child, for `Restarts.ts` and `CompensationNotes.ts`. A run is the stored
 * request that executes a workflow, and a child's starter is the workflow that has asked for it first (see
 * `Lifetimes.ts`).
 *
 * A child's run names its starter only by its key, in the field `parent`. The _key owner_ is whatever is
 * stored under that key now. Usually it is the starter. But it is a tombstone if the starter was deleted, and
 * it can be an unrelated, newer workflow if the starter has expired.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { isTombstone, isWorkflowRun, type NewRequest, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { isDetached } from "../workflows/Runs.ts"
import * as Marks from "./Marks.ts"

/** Whether `run` has started `child`, and has not merely taken over the key of the workflow that did. */
export const isStarterOf = (messages: Messages, run: Request, child: Request): boolean => {
  if (child.parent !== run.primaryKey) return false
  // A starter is stored before its child, unless both are being run again from the start. That replaces their
  // runs one by one, the starter's first. Until it is the child's turn, the child has the mark "restart".
  const wasStoredFirst = run.arrival < child.arrival
  return wasStoredFirst || Marks.has(messages, child, "restart")
}

/** Whether the child's starter has awaited it, and has since been deleted or has expired. */
export const hasLostStarter = (messages: Messages, child: Request): boolean => {
  if (!wasAwaitedByStarter(messages, child)) return false
  const keyOwner = messages.withKey(child.parent)
  return keyOwner === undefined || isTombstone(keyOwner) || !isStarterOf(messages, keyOwner, child)
}

/**
 * The key owner, if the child's starter has awaited it.
 *
 * This does not ask {@link isStarterOf}, because version 2 of `ClusterMachine` didn't, and its logs must
 * replay to the same state. An unrelated key owner can only cause a retry to need `force`, and from version 3
 * on, {@link hasLostStarter} demands that anyway.
 */
export const ancestorOf = (messages: Messages, child: Request): Request | undefined =>
  wasAwaitedByStarter(messages, child) ? messages.withKey(child.parent) : undefined

/**
 * Follows {@link ancestorOf} upwards for as long as it finds failed workflows. If Order has awaited Payment,
 * Payment has awaited Charge, and all have failed, the list for Charge is Payment and then Order.
 */
export const failedAncestorsOf = (messages: Messages, child: Request): ReadonlyArray<Request> => {
  const ancestors: Array<Request> = []
  let ancestor = ancestorOf(messages, child)
  while (ancestor !== undefined && outcomeOf(ancestor).state === "failed") {
    // Two workflows can name each other if one has expired, and the other has started it again.
    const isCycle = ancestor === child || ancestors.includes(ancestor)
    if (isCycle) break
    ancestors.push(ancestor)
    ancestor = ancestorOf(messages, ancestor)
  }
  return ancestors
}

/** Whether the starter has asked for the child's result, either when it started the child, or later. */
const wasAwaitedByStarter = (messages: Messages, child: Request): boolean => {
  if (child.parent === null) return false
  if (Marks.has(messages, child, "awaitedLater")) return true
  // The requests to the child include its own run.
  const requests = messages.eachOfEntity(child.entityType, child.entityId)
  return requests.some((request) => request.parent === child.parent && !isDetached(request))
}

/**
 * Call this when `request` asks for a child that is already stored. If the starter had detached that child,
 * and now awaits it, a mark records that. The starter's hold on the child says so too, but is deleted with
 * the starter, just when {@link hasLostStarter} needs it.
 */
export const markIfAwaitedLater = (
  messages: Messages,
  request: NewRequest,
  child: Request,
  meta: ApplyMeta
): void => {
  if (meta.machineVersion < 3 || !isWorkflowRun(request)) return
  const isFromStarter = request.parent === child.parent
  if (isFromStarter && isDetached(child) && !isDetached(request))
    Marks.add(messages, child, { kind: "awaitedLater" }, meta)
}
