/**
 * _Restarts_ a failed workflow, which means running it again from its start (`retry --from-start`). These are
 * the rules from version 2 of `ClusterMachine` on. A run is the stored request that executes a workflow, and
 * a link is a request to a child that names its parent (see `Lifetimes.ts`).
 *
 * Suppose that Order has reserved goods, executed its child Charge, and failed. Its compensations have
 * released the goods and refunded the charge, so a restart must run Charge again too:
 *
 * 1. {@link restart} deletes Order's steps, and has a runner execute Order again.
 * 2. Charge must not run yet, because it would charge before the goods are reserved. Deleting Charge would
 *    free its idempotency key. So Charge keeps its old result for now, and only gets a _restart mark_.
 * 3. The next request for Charge, which normally comes from Order, calls {@link replaceRun}. Charge then runs
 *    from its start, with the payload of that request.
 * 4. If Order completes without asking for Charge, the mark is deleted, and Charge stays as it was. From
 *    version 3 on, the same goes if Order is interrupted.
 *
 * Marks go to Order's _own descendants_: the children that Order has started and waited for, their children
 * of that kind, and so on. Any other child only returns its old result again. If someone else has also asked
 * for an own descendant, and so relies on its result, the restart is refused.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import { clockType, isTombstone, isWorkflowRun, type NewRequest, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import {
  checkNotCached,
  checkRetryable,
  deleteStep,
  describe,
  isActive,
  type Refusal
} from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { awaitedChildrenOf, compensatingName, deferredKey, isStep } from "../workflows/Runs.ts"
import { workflowNameOf } from "../workflows/WorkflowIndex.ts"
import * as Holds from "./Holds.ts"
import { checkNotLapsed } from "./Lapses.ts"
import * as Marks from "./Marks.ts"
import { isShared } from "./SharedChildren.ts"

/**
 * Restarts a failed workflow, or changes nothing and returns why not. `force` overrides only
 * `checkNotLapsed`.
 */
export const restart = (
  state: ClusterState,
  run: Request,
  force: boolean,
  meta: ApplyMeta
): Refusal | undefined => {
  const { messages } = state
  const descendants = findOwnDescendants(messages, run)
  const family = [run, ...descendants]
  // Permanent refusals come first. Otherwise an operator could wait for a job, only to be refused again.
  const refusal =
    checkRetryable(messages, run) ??
    checkNoRestartMark(messages, run) ??
    checkEach(family, (member) => checkNoDeletedChild(messages, member)) ??
    checkEach(descendants, (child) => checkNotShared(messages, child)) ??
    checkEach(family, (member) => checkNotLapsed(messages, member, force)) ??
    checkEach(descendants, checkNotActive) ??
    checkEach(family, (member) => checkNoJob(state, member)) ??
    checkNotCached(run, findReadableRequests(messages, family), meta.timestampMillis)
  if (refusal !== undefined) return refusal

  deleteSteps(state, run)
  for (const child of descendants) Marks.add(messages, child, { kind: "restart", owner: run }, meta)
  messages.reset(run.id, null, meta)
  return undefined
}

/** Deletes the steps and the old run of a child that has a restart mark, and saves `newRun` instead. */
export const replaceRun = (
  state: ClusterState,
  oldRun: Request,
  newRun: NewRequest,
  meta: ApplyMeta
): void => {
  const { messages } = state
  deleteSteps(state, oldRun)
  Marks.remove(messages, oldRun, "restart")
  messages.remove(oldRun)
  messages.open(newRun, meta)
  // The old run was the child's link to its starter. If someone else has sent the new run, the starter needs
  // another link, or the child could expire before the starter asks for it, and run a third time.
  if (newRun.parent !== oldRun.parent) Holds.addInPlaceOf(messages, oldRun, meta)
}

/**
 * If this is the run of an interrupted workflow, removes the restart marks that it has left. It will never
 * ask for those children, so a mark could only make Charge run again for someone else, who expects the old
 * result.
 */
export const dropMarksIfInterrupted = (messages: Messages, request: Request): void => {
  const isInterrupted = isWorkflowRun(request) && outcomeOf(request).state === "interrupted"
  if (isInterrupted) Marks.removeRestartMarksOf(messages, request)
}

const findOwnDescendants = (messages: Messages, run: Request): ReadonlyArray<Request> => {
  // The loop also visits the runs that it adds to the set.
  const family = new Set([run])
  for (const member of family) {
    for (const child of awaitedChildrenOf(messages, member)) {
      const namesMemberAsStarter = child.parent === member.primaryKey
      // A child that is older than `run` was started by an expired workflow that had the same key.
      const isNewerThanRun = child.arrival > run.arrival
      if (namesMemberAsStarter && isNewerThanRun) family.add(child)
    }
  }
  family.delete(run)
  return Array.from(family)
}

const deleteSteps = (state: ClusterState, run: Request): void => {
  for (const request of state.messages.ofEntity(run.entityType, run.entityId))
    if (isStep(request)) deleteStep(state, run, request)
  state.messages.deleteEntity(clockType, run.entityId)
}

/**
 * The requests to these workflows whose old results a replay could read from its runner's cache. That is all
 * of them, except for the deferred that records that compensations have run, which no workflow reads.
 */
const findReadableRequests = (messages: Messages, runs: ReadonlyArray<Request>): ReadonlyArray<Request> =>
  runs.flatMap((run) => {
    const compensationsKey = deferredKey(run, compensatingName)
    const requests = messages.ofEntity(run.entityType, run.entityId)
    return requests.filter(({ primaryKey }) => primaryKey !== compensationsKey)
  })

// --- checks, which return `undefined` if they pass ------------------------------------------------------

const useAnotherKey = "Start a new workflow with another idempotency key instead"

/** Returns the refusal for the first run that fails the check. */
const checkEach = (
  runs: ReadonlyArray<Request>,
  check: (run: Request) => Refusal | undefined
): Refusal | undefined => runs.map(check).find((refusal) => refusal !== undefined)

/** A marked child must not be retried by itself, because the next request for it would replace it midway. */
export const checkNoRestartMark = (messages: Messages, run: Request): Refusal | undefined =>
  Marks.has(messages, run, "restart")
    ? "its parent was retried from the start, and will run it again. Retry the parent instead"
    : undefined

/** A replay that asks for a deleted child would die with `WorkflowDeleted`. */
export const checkNoDeletedChild = (messages: Messages, run: Request): Refusal | undefined => {
  const deleted = awaitedChildrenOf(messages, run).find(isTombstone)
  return deleted === undefined ? undefined : `its child ${nameOf(deleted)} was deleted. ${useAnotherKey}`
}

const checkNotShared = (messages: Messages, child: Request): Refusal | undefined =>
  isShared(messages, child)
    ? `someone else has also asked for its child ${nameOf(child)}, which therefore must not run again. ${useAnotherKey}`
    : undefined

const checkNotActive = (child: Request): Refusal | undefined =>
  isActive(child) ? `its child ${describe(child)}. Interrupt the child first` : undefined

/** The new execution would take the result of a job that the old one has queued for its own. */
const checkNoJob = ({ queues }: ClusterState, run: Request): Refusal | undefined =>
  queues.hasJobsOf(run.id)
    ? `a job of ${nameOf(run)} is still in its queue. Let a worker finish it first`
    : undefined

const nameOf = (run: Request): string => `${workflowNameOf(run)} ${run.entityId}`
