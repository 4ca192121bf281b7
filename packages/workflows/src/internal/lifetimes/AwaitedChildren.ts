/**
 * Remembers whether a child is _awaited_: whether its starter, the workflow that has asked for it first, has
 * waited for its result. Only then can the child's failure have made the starter compensate (see
 * `CompensationNotes.ts`). The answer must outlive the starter, which an operator can delete.
 *
 * Usually the child's own run, the stored request that executes it, gives the answer: it says whether the
 * starter has waited, or has detached the child, which means that it has only started it.
 *
 * But a starter can detach a child, and wait for it later. That second request is stored as a hold
 * (`Holds.ts`), which is deleted with the starter. So from version 3 of `ClusterMachine` on, the child also
 * gets a mark (`Marks.ts`), which is deleted only with the child.
 *
 * The starter is known only by its key, so a newer workflow with that key counts as the starter too. That
 * errs on the safe side, because an awaited child only gets more checks before an operator may retry it.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { isWorkflowRun, type NewRequest, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { isDetached } from "../workflows/Runs.ts"
import * as Marks from "./Marks.ts"

/** Whether the child has a starter that waits or has waited for its result. */
export const isAwaited = (messages: Messages, child: Request): boolean => {
  const hasStarter = child.parent !== null
  if (!hasStarter) return false
  if (!isDetached(child) || Marks.has(messages, child, "awaitedLater")) return true
  // A starter that has waited before version 3 has left only its hold, which is a request to the child.
  const requests = messages.eachOfEntity(child.entityType, child.entityId)
  return requests.some((request) => isWaitByStarter(request, child))
}

/** Marks a stored child that its starter has detached, if `request` is that starter's later wait for it. */
export const markIfAwaitedLater = (
  messages: Messages,
  request: NewRequest,
  child: Request,
  meta: ApplyMeta
): void => {
  if (meta.machineVersion < 3 || !isWorkflowRun(request)) return
  if (isDetached(child) && isWaitByStarter(request, child))
    Marks.add(messages, child, { kind: "awaitedLater" }, meta)
}

/** A request's field `parent` has the key of the workflow that has sent it. */
const isWaitByStarter = (request: NewRequest, child: Request): boolean =>
  request.parent === child.parent && !isDetached(request)
