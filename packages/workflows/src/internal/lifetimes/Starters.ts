/**
 * Finds the workflows that have started a child, for `Restarts.ts` and `CompensationNotes.ts`. A run is the
 * stored request that executes a workflow, and a child's starter is the parent that has asked for it first
 * (see `Lifetimes.ts`).
 *
 * A child's run names its starter only by its key. That starter may have expired since, and another workflow
 * may have taken the key.
 */
import { isTombstone, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { isDetached, parentsOf } from "../workflows/Runs.ts"
import * as Marks from "./Marks.ts"

/**
 * Whether `run` has started `child`, as opposed to a workflow with another key or an earlier one with its
 * key.
 */
export const isStarterOf = (messages: Messages, run: Request, child: Request): boolean => {
  if (child.parent !== run.primaryKey) return false
  // A child that waits for its restart is an exception, because its starter already has a newer run.
  if (Marks.has(messages, child, "restart")) return true
  return run.arrival < child.arrival
}

/** Whether a starter has waited for this child, and has since been deleted or has expired. */
export const hasLostStarter = (messages: Messages, child: Request): boolean => {
  const hadWaitingStarter = child.parent !== null && !isDetached(child)
  if (!hadWaitingStarter) return false
  const keyOwner = messages.withKey(child.parent)
  return keyOwner === undefined || isTombstone(keyOwner) || !isStarterOf(messages, keyOwner, child)
}

/**
 * The failed workflows above this child, nearest first. If Order has started Payment, and Payment has started
 * Charge, those of Charge are Payment and Order. The list ends before a starter that has not failed, or has
 * not waited for its child.
 */
export const failedAncestorsOf = (messages: Messages, child: Request): ReadonlyArray<Request> => {
  const ancestors: Array<Request> = []
  let starter = waitingStarterOf(messages, child)
  while (starter !== undefined && outcomeOf(starter).state === "failed") {
    // Two workflows can name each other if one has expired and was started again.
    const isCycle = starter === child || ancestors.includes(starter)
    if (isCycle) break
    ancestors.push(starter)
    starter = waitingStarterOf(messages, starter)
  }
  return ancestors
}

const waitingStarterOf = (messages: Messages, child: Request): Request | undefined =>
  parentsOf(messages, child).find(({ primaryKey }) => primaryKey === child.parent)
