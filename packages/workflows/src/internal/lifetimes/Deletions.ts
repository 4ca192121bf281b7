/**
 * Deletes a workflow for an operator, and answers the requests that still arrive for it or from it. These are
 * the rules from version 2 of `ClusterMachine` on. A run is the stored request that executes a workflow, and
 * a link is a request to a child that names its parent (see `Lifetimes.ts`).
 *
 * A deletion does not free the workflow's idempotency key. An approval or the result of a job may still be on
 * its way to the old workflow, and a new workflow with that key would take it for its own. So the run is
 * replaced with a tombstone (see `Tombstones.ts`), which expires like a workflow.
 *
 * Until then, such requests are not stored, and get the tombstone's reply. `storage/SavingRequests.ts` acts
 * on that reply in the process that has sent the request:
 *
 * - If the deleted workflow itself is still being executed and has sent the request, it stops.
 * - If someone tries to start the deleted workflow, that call dies with `WorkflowDeleted`.
 * - Any other request, such as a late approval, is dropped.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  isSettled,
  isTombstone,
  isWorkflowType,
  type Moment,
  type NewRequest,
  type Reply,
  type Request
} from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { deleteStep, describe, isActive, type Refusal } from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { isDetached, parentsOf } from "../workflows/Runs.ts"
import * as Holds from "./Holds.ts"
import * as Tombstones from "./Tombstones.ts"

/**
 * Replaces a workflow and its steps with a tombstone, or changes nothing and returns why not. Its children
 * stay. `force` allows the deletion of an unfinished workflow.
 */
export const remove = (
  state: ClusterState,
  run: Request,
  force: boolean,
  now: ApplyMeta
): Refusal | undefined => {
  const { messages } = state
  const unfinished = force ? undefined : checkFinished(run, now.machineVersion)
  if (unfinished !== undefined) return unfinished
  const parent = findDependentParent(messages, run)
  if (parent !== undefined)
    return `its parent ${describe(parent)}, and needs its result. Interrupt or delete the parent first`

  const requests = messages.ofEntity(run.entityType, run.entityId)
  // A deferred may be the result of a job, which `deleteStep` also deletes from its queue.
  for (const request of requests) if (request.tag === "deferred") deleteStep(state, run, request)
  messages.deleteRun(run)
  Tombstones.add(messages, run, now)

  // The links to the parents were deleted with the workflow, but the tombstone needs them. Without them, it
  // could expire before a failed parent, whose retry would then run the deleted workflow again.
  const links = requests.filter((request) => request.parent !== null)
  for (const link of links) Holds.add(messages, link, now)
  return undefined
}

/** An unfinished workflow has not run its compensations, so it may have charged and refunded nothing. */
const checkFinished = (run: Request, machineVersion: number): Refusal | undefined => {
  const orForce = "or force the deletion to skip its compensations"
  if (isActive(run)) return `it is ${outcomeOf(run).state}. Interrupt it first, ${orForce}`
  // A failed run is not settled if its runner has blocked it, or `Workflow.SuspendOnFailure` has stopped it.
  if (machineVersion >= 3 && !isSettled(run))
    return `it has failed, but is waiting for a retry, and has not ended. Retry or interrupt it first, ${orForce}`
  return undefined
}

/**
 * Finds an unfinished parent that waits for this run, and would wait forever after the deletion. A parent
 * does not count if the run waits for it in turn, or no workflow in such a cycle could ever be deleted.
 */
const findDependentParent = (messages: Messages, run: Request): Request | undefined => {
  const unfinishedParents = parentsOf(messages, run).filter((parent) => !isSettled(parent))
  const isInCycle = (parent: Request): boolean => withAncestors(messages, parent).has(run)
  return unfinishedParents.find((parent) => !isInCycle(parent))
}

/** The run, and all that wait for it, directly or through their children. */
const withAncestors = (messages: Messages, run: Request): ReadonlySet<Request> => {
  // The loop also visits the runs that it adds to the set.
  const runs = new Set([run])
  for (const each of runs) for (const parent of parentsOf(messages, each)) runs.add(parent)
  return runs
}

// --- requests after the deletion ------------------------------------------------------------------------

/**
 * The tombstone that must answer this request: that of a deleted parent that tries to start a child, or that
 * of the deleted workflow to which the request is addressed. A workflow addresses its steps and timers to
 * itself.
 */
export const findTombstone = (messages: Messages, request: NewRequest): Request | undefined => {
  if (!isWorkflowType(request.entityType)) return undefined
  const parent = request.tag === "run" ? messages.withKey(request.parent) : undefined
  if (parent !== undefined && isTombstone(parent)) return parent
  return Tombstones.withExecutionId(messages, request.entityId)
}

/**
 * Answers a request as if it were a duplicate of the tombstone. It may also postpone the tombstone's expiry.
 */
export const answer = (
  messages: Messages,
  request: NewRequest,
  tombstone: Request,
  now: Moment
): { readonly id: string; readonly reply: Reply | null } => {
  const isStart = request.primaryKey === tombstone.primaryKey
  // A parent that has detached this child before its deletion is only being replayed. It needs no result,
  // and the defect would make it fail.
  const isReplayOfDetachedStart = isStart && isDetached(request) && Holds.existsFor(messages, request)
  if (isReplayOfDetachedStart) return { id: tombstone.id, reply: null }

  // While messages still arrive for or from the old workflow, its key must stay taken. An attempt to start it
  // does not count, or a caller that keeps trying would keep the key taken forever.
  if (!isStart) Tombstones.renew(messages, tombstone, now)
  return { id: tombstone.id, reply: Tombstones.replyOf(tombstone) }
}
