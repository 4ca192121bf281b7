/**
 * Finds out whether a child's failure has reached its starter, the workflow that has asked for the child
 * first (see `Lifetimes.ts`). Only then can the starter have compensated because of it
 * (`CompensationNotes.ts`).
 *
 * A child is _awaited_ if its starter has asked for its result. That leaves one of these traces:
 *
 * ```text
 * the starter                          trace                             deleted with
 * waits from the beginning             the child's run is not detached   the child
 * detaches the child, and waits later  a hold on the child               the starter
 * the same, from version 3 on          also the mark "awaitedLater"      the child
 * ```
 *
 * This file knows the starter only by its key, so a newer workflow that reuses the key counts as the starter
 * too. That errs on the safe side: an awaited child only gets more checks before an operator may retry it.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { isWorkflowRun, type NewRequest, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { isDetached } from "../workflows/Runs.ts"
import * as Marks from "./Marks.ts"

export const isAwaited = (messages: Messages, child: Request): boolean => {
  if (child.parent === null) return false
  if (Marks.has(messages, child, "awaitedLater")) return true
  // The child's own run and the holds on it are all requests to the child.
  const requests = messages.eachOfEntity(child.entityType, child.entityId)
  return requests.some((request) => waitsWithStarterKey(request, child))
}

/** Call this when `request` asks for a child that is already stored. */
export const markIfAwaitedLater = (
  messages: Messages,
  request: NewRequest,
  child: Request,
  meta: ApplyMeta
): void => {
  if (meta.machineVersion < 3 || !isWorkflowRun(request)) return
  if (isDetached(child) && waitsWithStarterKey(request, child))
    Marks.add(messages, child, { kind: "awaitedLater" }, meta)
}

const waitsWithStarterKey = (request: NewRequest, child: Request): boolean =>
  request.parent === child.parent && !isDetached(request)
