/**
 * The rules by which versions 0 and 1 of `ClusterMachine` keep, restart and delete workflows. Stored logs are
 * replayed with them, so they must not change. `Lifetimes.ts` has the rules of version 2.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import { isSettled, isWorkflowRun, type Request } from "../machine/Message.ts"
import type { Expiry, Messages } from "../machine/Messages.ts"
import {
  checkNotCached,
  checkRetryable,
  deleteStep,
  describe,
  isActive,
  type Refusal
} from "../workflows/Actions.ts"
import { hasDefect, outcomeOf } from "../workflows/Outcome.ts"
import { childrenOf, isHold, parentsOf } from "../workflows/Runs.ts"

/** Both versions keep the children of unfinished workflows. Version 1 also keeps what a retry needs. */
export const expiry =
  (messages: Messages, version: 0 | 1): Expiry =>
  (request) => {
    const isKept =
      hasUnfinishedParent(messages, request) || (version === 1 && isNeededForRetry(messages, request))
    return isKept ? [] : [request]
  }

const hasUnfinishedParent = (messages: Messages, { entityId, entityType }: Request): boolean =>
  messages.eachOfEntity(entityType, entityId).some((link) => {
    const parent = messages.withKey(link.parent)
    return parent !== undefined && !isSettled(parent)
  })

/**
 * Whether this request is a run that a defect has ended, or one that the retry of such a run would execute
 * again if it were missing. A retry replays the failed descendants too, so the search goes up through failed
 * parents.
 */
const isNeededForRetry = (messages: Messages, request: Request): boolean => {
  if (!isWorkflowRun(request)) return false
  // The loop also visits the runs that it adds to the set.
  const runs = new Set([request])
  for (const run of runs) {
    if (hasDefect(outcomeOf(run))) return true
    // Unlike `parentsOf`, this includes the parent of a detached child, whose replay starts that child again.
    for (const link of messages.ofEntity(run.entityType, run.entityId)) {
      const parent = messages.withKey(link.parent)
      if (parent !== undefined && outcomeOf(parent).state === "failed") runs.add(parent)
    }
  }
  return false
}

/** Runs a failed workflow again from the start, with the same payload. Its steps and children are deleted. */
export const restart = (state: ClusterState, run: Request, meta: ApplyMeta): Refusal | undefined => {
  const { messages } = state
  const family = familyOf(messages, run)
  const requests = family.flatMap(({ entityId, entityType }) => messages.ofEntity(entityType, entityId))
  const refusal =
    checkRetryable(messages, run) ??
    checkNoActiveChild(family) ??
    checkNotCached(run, requests, meta.timestampMillis)
  if (refusal !== undefined) return refusal
  // Everything is deleted, and then the run itself is put back. So are the "parent" requests, because the
  // engine uses them to wake the waiting parents when the workflow ends, and the holds of other workflows.
  const kept = messages
    .ofEntity(run.entityType, run.entityId)
    .filter((request) => request.tag === "run" || request.tag === "parent" || isHold(request))
  deleteRuns(state, family)
  for (const request of kept) messages.restore(request)
  messages.reset(run.id, null, meta)
  return undefined
}

/** Deletes a workflow with its steps and children. With `force`, it is never refused. */
export const remove = (state: ClusterState, run: Request, force: boolean): Refusal | undefined => {
  const family = familyOf(state.messages, run)
  const refusal = force ? undefined : (checkUnused(state.messages, run) ?? checkNoActiveChild(family))
  if (refusal === undefined) deleteRuns(state, family)
  return refusal
}

/**
 * The run, followed by the descendants that belong to it alone. That excludes detached children, and children
 * that also have a parent outside the family.
 */
const familyOf = (messages: Messages, run: Request): ReadonlyArray<Request> => {
  // The loop also visits the runs that it adds to the set.
  const family = new Set([run])
  for (const member of family) {
    for (const child of childrenOf(messages, member)) {
      // A detached child has no parents, unless a workflow waits for it.
      const parents = parentsOf(messages, child)
      if (parents.length > 0 && parents.every((parent) => family.has(parent))) family.add(child)
    }
  }
  return Array.from(family)
}

const deleteRuns = (state: ClusterState, runs: ReadonlyArray<Request>): void => {
  for (const run of runs) {
    // The results of jobs are deferreds. They need `deleteStep`, because `Messages` does not touch the
    // queues.
    for (const request of state.messages.ofEntity(run.entityType, run.entityId))
      if (request.tag === "deferred") deleteStep(state, run, request)
    state.messages.deleteRun(run)
  }
}

/** A run can be deleted if it is not active, and no parent can be replayed and ask for its result again. */
const checkUnused = (messages: Messages, run: Request): Refusal | undefined => {
  if (isActive(run)) return `it is ${outcomeOf(run).state}. Interrupt it first`
  const parent = parentsOf(messages, run).find((candidate) => !isSettled(candidate))
  if (parent === undefined) return undefined
  return `its parent ${describe(parent)}, and would run it again`
}

/** `family` comes from {@link familyOf}, so its first element is the run itself. */
const checkNoActiveChild = (family: ReadonlyArray<Request>): Refusal | undefined => {
  const child = family.slice(1).find(isActive)
  if (child === undefined) return undefined
  return `its child ${describe(child)}. Interrupt the child first`
}
