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
 * of that kind, and so on. If someone else has also asked for an own descendant, and so relies on its result,
 * the restart is refused.
 *
 * Any other child only returns its old result again, for as long as it is stored. Order keeps its other
 * children, but a completed Charge keeps none. So if Charge has detached Payout, Payout can expire, and then
 * runs again with Charge.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import { clockType, isTombstone, isWorkflowRun, type NewRequest, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import {
  checkNoBlockedParent,
  checkNotCached,
  checkRetryable,
  deleteStep,
  describe,
  isActive,
  type Refusal
} from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { awaitedChildrenOf, isStep } from "../workflows/Runs.ts"
import { workflowNameOf } from "../workflows/WorkflowIndex.ts"
import * as CompensationNotes from "./CompensationNotes.ts"
import * as Holds from "./Holds.ts"
import { checkNotLapsed } from "./Lapses.ts"
import * as Marks from "./Marks.ts"
import { isShared } from "./SharedChildren.ts"
import { isStarterOf } from "./Starters.ts"

/** Restarts a failed workflow, or changes nothing and returns why not. `force` skips {@link checkRisks}. */
export const restart = (
  state: ClusterState,
  run: Request,
  force: boolean,
  meta: ApplyMeta
): Refusal | undefined => {
  const { messages } = state
  const family = findFamily(messages, run, meta.machineVersion)
  // The reasons that go away come last. Otherwise an operator could wait for a job, only to be refused again.
  const refusal =
    checkPossible(messages, family) ??
    (force ? undefined : checkRisks(messages, family, meta.machineVersion)) ??
    checkIdle(state, family, meta.timestampMillis)
  if (refusal !== undefined) return refusal

  deleteSteps(state, run)
  for (const child of family.descendants) Marks.add(messages, child, { kind: "restart", owner: run }, meta)
  // The operator has accepted this risk, and need not do so again after another failure.
  for (const member of family.members) Marks.remove(messages, member, "lapsed")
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
  if (newRun.parent === oldRun.parent) return

  // Someone else has _taken_ the child, and is now its starter. The old starter has lost its link with the
  // old run. It needs another, or the child could expire before it asks, and run a third time.
  Holds.add(messages, oldRun, meta)
  const oldStarter = messages.withKey(oldRun.parent)
  if (meta.machineVersion >= 3 && oldStarter !== undefined)
    Marks.add(messages, oldStarter, { kind: "childTaken" }, meta)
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

const deleteSteps = (state: ClusterState, run: Request): void => {
  for (const request of state.messages.ofEntity(run.entityType, run.entityId))
    if (isStep(request)) deleteStep(state, run, request)
  state.messages.deleteEntity(clockType, run.entityId)
}

// --- what a restart covers ------------------------------------------------------------------------------

interface Family {
  /** The run that the operator restarts. */
  readonly root: Request
  /** Its own descendants. */
  readonly descendants: ReadonlyArray<Request>
  /** The root and its own descendants. */
  readonly members: ReadonlyArray<Request>
}

const findFamily = (messages: Messages, root: Request, machineVersion: number): Family => {
  // The loop also visits the runs that it adds to the set.
  const found = new Set([root])
  for (const member of found) {
    for (const child of awaitedChildrenOf(messages, member)) {
      if (child.parent !== member.primaryKey) continue
      // Version 2 compares with the root, and so can mistake an unrelated grandchild for an own one.
      const isOwn = machineVersion < 3 ? child.arrival > root.arrival : isStarterOf(messages, member, child)
      if (isOwn) found.add(child)
    }
  }
  const members = Array.from(found)
  return { root, descendants: members.slice(1), members }
}

// --- checks, which return `undefined` if they pass ------------------------------------------------------

/** The reasons for which the workflow can't be restarted at all. */
const checkPossible = (messages: Messages, { descendants, members, root }: Family): Refusal | undefined =>
  checkRetryable(messages, root) ??
  checkNoRestartMark(messages, root) ??
  checkEach(members, (member) => checkNoDeletedChild(messages, member)) ??
  checkEach(descendants, (child) => checkNotShared(messages, child))

/**
 * The risks that an operator may accept. Unlike a plain retry, a restart does not check whether the root has
 * run compensations, because it repeats all the steps that those have undone.
 */
const checkRisks = (
  messages: Messages,
  { members, root }: Family,
  machineVersion: number
): Refusal | undefined => {
  // Version 2 has no lapses, and restarts a child whatever has become of its starter.
  if (machineVersion < 3) return undefined
  return (
    checkEach(members, (member) => checkNotLapsed(messages, member)) ??
    checkEach(members, (member) => checkNoChildTaken(messages, member)) ??
    CompensationNotes.checkAncestors(messages, root) ??
    checkNoBlockedParent(messages, root)
  )
}

/** Nothing of the old execution may still be at work: no child, no job, and no runner's cache. */
const checkIdle = (state: ClusterState, family: Family, nowMillis: number): Refusal | undefined => {
  const { descendants, members, root } = family
  const cacheable = members.flatMap((member) => cacheableRequestsOf(state.messages, member))
  return (
    checkEach(descendants, checkNotActive) ??
    checkEach(members, (member) => checkNoJob(state, member)) ??
    // Only the root's end counts, because a replaced child gets an empty cache (see `RunRouter.ts`).
    checkNotCached(root, cacheable, nowMillis)
  )
}

/** All requests to a workflow, except for its compensation note, which is never read from a cache. */
const cacheableRequestsOf = (messages: Messages, run: Request): ReadonlyArray<Request> => {
  const note = CompensationNotes.noteOf(messages, run)
  return messages.ofEntity(run.entityType, run.entityId).filter((request) => request !== note)
}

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

/**
 * A child that someone else has taken (see {@link replaceRun}) is no own descendant, and does not run again.
 * If Order has refunded that Charge, a second restart would complete on the refunded charge.
 */
const checkNoChildTaken = (messages: Messages, run: Request): Refusal | undefined =>
  Marks.has(messages, run, "childTaken")
    ? `after an earlier retry from the start, someone else started a child of ${nameOf(run)}. That child would not run again, even if a compensation has undone its work. ${useAnotherKey}, or force the retry if that work was not undone (--force)`
    : undefined

const checkNotActive = (child: Request): Refusal | undefined =>
  isActive(child) ? `its child ${describe(child)}. Interrupt the child first` : undefined

/** If an old job finished after the restart, the new execution would mistake that result for its own. */
const checkNoJob = ({ queues }: ClusterState, run: Request): Refusal | undefined =>
  queues.hasJobsOf(run.id)
    ? `a job of ${nameOf(run)} is still in its queue. Let a worker finish it first`
    : undefined

const nameOf = (run: Request): string => `${workflowNameOf(run)} ${run.entityId}`
