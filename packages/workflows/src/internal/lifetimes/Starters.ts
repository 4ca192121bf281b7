/**
 * Tells a child's real starter from a workflow that has merely taken over the starter's key. The starter is
 * the workflow that has asked for the child first, and a run is the stored request that executes a workflow
 * (see `Lifetimes.ts`).
 *
 * Suppose that Order 7 has started Charge. The run of Charge names its starter only by the key "Order 7", in
 * the field `parent`. Later, that key can lead to:
 *
 * - the starter;
 * - a tombstone, if an operator has deleted the starter;
 * - nothing, if the starter has expired;
 * - a newer Order 7, which someone has started after that expiry.
 */
import { isTombstone, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Marks from "./Marks.ts"

/** Whether `run` has started `child`, and is not a newer workflow with the starter's key. */
export const isStarterOf = (messages: Messages, run: Request, child: Request): boolean => {
  if (child.parent !== run.primaryKey) return false
  const isOlderThanChild = run.arrival < child.arrival
  // A restart gives the starter a new run first, and its children only when they are asked for again. Until
  // then, a child is older than its starter's run, and has a mark that says so.
  const awaitsRestart = Marks.has(messages, child, "restart")
  return isOlderThanChild || awaitsRestart
}

/** Whether the starter of this child is still stored, and so has neither been deleted nor expired. */
export const hasStoredStarter = (messages: Messages, child: Request): boolean => {
  const stored = messages.withKey(child.parent)
  return stored !== undefined && !isTombstone(stored) && isStarterOf(messages, stored, child)
}
