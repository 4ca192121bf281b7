/**
 * The rules by which versions 0 and 1 of `ClusterMachine` keep, restart and delete workflows. Stored logs are
 * replayed with them, so they must not change. Unlike the current rules in `Lifetimes.ts`, they let a restart
 * or a deletion free idempotency keys, both the workflow's own and those of its children.
 *
 * `Lifetimes.ts` also defines the terms. In short, a workflow's run is the stored request that executes it,
 * and is settled once it has ended and is not suspended. A parent is a workflow that has asked for another
 * one, its child, and asks again whenever it is replayed. The child is detached if the parent does not wait
 * for its result.
 *
 * {@link restart} and {@link remove} either change the state in place, or change nothing and return why not.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import { isSettled, isWorkflowRun, type Request } from "../machine/Message.ts"
import { expire, type Expiry, keep, type Messages } from "../machine/Messages.ts"
import {
  checkNotCached,
  checkRetryable,
  deleteStep,
  describe,
  isActive,
  type Refusal
} from "../workflows/Actions.ts"
import { hasDefect, outcomeOf } from "../workflows/Outcome.ts"
import { allParentsOf, childrenOf, isRegistration, parentsOf } from "../workflows/Runs.ts"
import * as Bookkeeping from "./Bookkeeping.ts"

// --- expiry of a request that has outlived `keepFinished` -----------------------------------------------

/** Version 0 keeps only the children of unfinished workflows. */
export const expiryOfVersion0 =
  (messages: Messages): Expiry =>
  (request) =>
    hasUnfinishedParent(messages, request) ? keep : expire([request])

/** Version 1 also keeps the workflows that a defect has ended, and the children that their retry needs. */
export const expiryOfVersion1 =
  (messages: Messages): Expiry =>
  (request) =>
    hasUnfinishedParent(messages, request) || isNeededForRetry(messages, request) ? keep : expire([request])

const hasUnfinishedParent = (messages: Messages, request: Request): boolean =>
  allParentsOf(messages, request).some((parent) => !isSettled(parent))

/**
 * Whether a defect has ended this workflow, or an ancestor whose retry would ask for it again. Retrying a
 * workflow also retries its failed children, so the search goes up through failed parents, and no others.
 */
const isNeededForRetry = (messages: Messages, request: Request): boolean => {
  if (!isWorkflowRun(request)) return false
  // The loop also visits the runs that it adds to the set.
  const runs = new Set([request])
  for (const run of runs) {
    if (hasDefect(outcomeOf(run))) return true
    for (const parent of allParentsOf(messages, run))
      if (outcomeOf(parent).state === "failed") runs.add(parent)
  }
  return false
}

// --- actions of an operator -----------------------------------------------------------------------------

/** Runs a failed workflow again from its start, with the same payload. Its steps and children are deleted. */
export const restart = (state: ClusterState, run: Request, meta: ApplyMeta): Refusal | undefined => {
  const { messages } = state
  const descendants = findExclusiveDescendants(messages, run)
  const family = [run, ...descendants]
  const requestsOfFamily = family.flatMap(({ entityId, entityType }) =>
    messages.ofEntity(entityType, entityId)
  )
  const refusal =
    checkRetryable(messages, run) ??
    checkNoneActive(descendants) ??
    checkNotCached(run, requestsOfFamily, meta.timestampMillis)
  if (refusal !== undefined) return refusal

  // `deleteWorkflows` deletes every request to the workflow, so those that must survive are put back.
  const survivors = messages.ofEntity(run.entityType, run.entityId).filter(survivesRestart)
  deleteWorkflows(state, family)
  for (const request of survivors) messages.restore(request)
  messages.reset(run.id, null, meta)
  return undefined
}

/**
 * A restarted workflow needs its run, and the requests that name its parents: the registrations by which
 * Effect wakes them when it ends, and the holds that keep it for their replays.
 */
const survivesRestart = (request: Request): boolean =>
  request.tag === "run" || isRegistration(request) || Bookkeeping.hasOwner(request)

/** Deletes a workflow with its steps and children. With `force`, it is never refused. */
export const remove = (state: ClusterState, run: Request, force: boolean): Refusal | undefined => {
  const descendants = findExclusiveDescendants(state.messages, run)
  const refusal = force ? undefined : (checkUnused(state.messages, run) ?? checkNoneActive(descendants))
  if (refusal !== undefined) return refusal
  deleteWorkflows(state, [run, ...descendants])
  return undefined
}

/**
 * The descendants that are deleted with a workflow. A child is among them if some workflow waits for it, and
 * all that do are being deleted. So a detached child stays, and so does a child that another workflow needs.
 */
const findExclusiveDescendants = (messages: Messages, run: Request): ReadonlyArray<Request> => {
  // The loop also visits the runs that it adds to the set.
  const family = new Set([run])
  for (const member of family) {
    for (const child of childrenOf(messages, member)) {
      const waitingParents = parentsOf(messages, child)
      const isAwaited = waitingParents.length > 0
      if (isAwaited && waitingParents.every((parent) => family.has(parent))) family.add(child)
    }
  }
  family.delete(run)
  return Array.from(family)
}

const deleteWorkflows = (state: ClusterState, runs: ReadonlyArray<Request>): void => {
  for (const run of runs) {
    // A deferred may be the result of a job, which `deleteStep` also deletes from its queue.
    for (const request of state.messages.ofEntity(run.entityType, run.entityId))
      if (request.tag === "deferred") deleteStep(state, run, request)
    state.messages.deleteRun(run)
  }
}

// --- checks, which return `undefined` if they pass ------------------------------------------------------

/** A run can be deleted if it is not active, and no parent can be replayed and ask for its result again. */
const checkUnused = (messages: Messages, run: Request): Refusal | undefined => {
  if (isActive(run)) return `it is ${outcomeOf(run).state}. Interrupt it first`
  const parent = parentsOf(messages, run).find((candidate) => !isSettled(candidate))
  return parent === undefined ? undefined : `its parent ${describe(parent)}, and would run it again`
}

const checkNoneActive = (descendants: ReadonlyArray<Request>): Refusal | undefined => {
  const child = descendants.find(isActive)
  return child === undefined ? undefined : `its child ${describe(child)}. Interrupt the child first`
}
