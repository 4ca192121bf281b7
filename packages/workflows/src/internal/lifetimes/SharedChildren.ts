/**
 * Finds out whether a child workflow is _shared_, which means that someone other than its starter has asked
 * for it. `Restarts.ts` never runs a shared child again, because the other caller has relied on its result. A
 * child's starter is the parent that has asked for it first, and a link is a request to a child that names
 * its parent (see `Lifetimes.ts`).
 *
 * The child's links to its parents are not enough to tell. If Order has started Charge and Receipt asks for
 * it too, the link to Receipt is deleted when Receipt completes. And a caller that is not a workflow leaves
 * no link at all. So from version 2 of `ClusterMachine` on, the child also gets a mark that stays.
 */
import { isWorkflowRun, type Moment, type NewRequest, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Marks from "./Marks.ts"

/** Marks `original` as shared if it is the run of a child, and someone else has sent `duplicate` for it. */
export const markIfShared = (
  messages: Messages,
  duplicate: NewRequest,
  original: Request,
  now: Moment
): void => {
  const asksForChild = isWorkflowRun(duplicate) && original.parent !== null
  const isFromStarter = duplicate.parent === original.parent
  const asksForItself = duplicate.parent === original.primaryKey
  if (asksForChild && !isFromStarter && !asksForItself) Marks.add(messages, original, { kind: "shared" }, now)
}

export const isShared = (messages: Messages, child: Request): boolean => {
  if (Marks.has(messages, child, "shared")) return true
  // A child that was shared before version 2 has no mark, but may still have the link. A restart mark names
  // an ancestor too, but that ancestor has not asked for the child.
  const linksToOtherParent = (request: Request): boolean =>
    request.parent !== null && request.parent !== child.parent && !Marks.isRestartMark(request)
  return messages.eachOfEntity(child.entityType, child.entityId).some(linksToOtherParent)
}
