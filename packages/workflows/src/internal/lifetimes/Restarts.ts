/**
 * Runs a failed workflow again from its start, from version 2 of `ClusterMachine` on.
 *
 * Its compensations may have undone the work of its children, so its _own_ descendants run again too: those
 * that it, or another of them, has started and waited for. If anyone else has asked for one of them, the
 * restart is refused. A child that someone else has started only returns its result again.
 *
 * A child must not run at once, because it would overtake the steps of its parent that come before it, and
 * its payload may depend on their new results. Nor may it be deleted, which would free its key. So it only
 * gets a _restart mark_, and the next request for it replaces its run. The mark is a hold of the restarted
 * workflow: if that completes without asking for the child, the child stays as it was.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import { clockType, isTombstone, type NewRequest, type Request, Tags } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import {
  checkNotCached,
  checkRetryable,
  deleteStep,
  describe,
  isActive,
  type Refusal
} from "../workflows/Actions.ts"
import { addHold, addMark, isShared } from "./Holds.ts"
import {
  awaitedChildrenOf,
  awaitsRestart,
  compensatingName,
  deferredKey,
  isStep,
  markKey
} from "../workflows/Runs.ts"
import { workflowNameOf } from "../workflows/WorkflowIndex.ts"

const useAnotherKey = "Start a new workflow with another idempotency key instead"

/** Deletes the steps of a failed workflow and resets it, and marks its own descendants. */
export const restart = (state: ClusterState, run: Request, meta: ApplyMeta): Refusal | undefined => {
  const { messages } = state
  const family = withOwnDescendants(messages, run)
  const refusal =
    checkRetryable(messages, run) ??
    checkNotMarked(messages, run) ??
    checkFamily(state, family) ??
    checkNotCached(
      run,
      family.flatMap((member) => cachedStepsOf(messages, member)),
      meta.timestampMillis
    )
  if (refusal !== undefined) return refusal
  deleteSteps(state, run)
  for (const child of family.slice(1)) {
    const mark = {
      ...child,
      tag: Tags.restart,
      primaryKey: markKey(child, Tags.restart),
      parent: run.primaryKey
    }
    addMark(messages, mark, meta)
  }
  messages.reset(run.id, null, meta)
  return undefined
}

/** Replaces the run of a child that has a restart mark with this request for it. Its links stay. */
export const replaceRun = (state: ClusterState, old: Request, request: NewRequest, meta: ApplyMeta): void => {
  const { messages } = state
  deleteSteps(state, old)
  messages.remove(messages.withKey(markKey(old, Tags.restart))!)
  messages.remove(old)

  messages.open(request, meta)
  if (request.parent !== old.parent) addHold(messages, old, meta)
}

/** The run, followed by its own descendants. */
const withOwnDescendants = (messages: Messages, run: Request): ReadonlyArray<Request> => {
  // The loop also visits the runs that it adds to the set.
  const family = new Set([run])
  for (const member of family) {
    for (const child of awaitedChildrenOf(messages, member)) {
      // An older child was started by an earlier workflow with the same key, which has expired.
      if (child.parent === member.primaryKey && child.arrival > run.arrival) family.add(child)
    }
  }
  return Array.from(family)
}

const deleteSteps = (state: ClusterState, run: Request): void => {
  for (const request of state.messages.ofEntity(run.entityType, run.entityId))
    if (isStep(request)) deleteStep(state, run, request)
  state.messages.deleteEntity(clockType, run.entityId)
}

/**
 * The steps whose results a replay might read from its runner's cache. Nothing reads the note of
 * compensations.
 */
const cachedStepsOf = (messages: Messages, run: Request): ReadonlyArray<Request> => {
  const noteKey = deferredKey(run, compensatingName)
  return messages.ofEntity(run.entityType, run.entityId).filter(({ primaryKey }) => primaryKey !== noteKey)
}

// --- checks, which return `undefined` if they pass ------------------------------------------------------

/** `family` begins with the run itself. A refusal that lasts comes before one that waiting would end. */
const checkFamily = (
  { messages, queues }: ClusterState,
  family: ReadonlyArray<Request>
): Refusal | undefined => {
  const children = family.slice(1)
  for (const member of family) {
    const refusal = checkNoDeletedChild(messages, member)
    if (refusal !== undefined) return refusal
  }
  const shared = children.find((child) => isShared(messages, child))
  if (shared !== undefined)
    return `someone else has also asked for its child ${nameOf(shared)}, which therefore must not run again. ${useAnotherKey}`
  const active = children.find(isActive)
  if (active !== undefined) return `its child ${describe(active)}. Interrupt the child first`
  const withJob = family.find(({ id }) => queues.hasJobsOf(id))
  if (withJob === undefined) return undefined
  return `a job of ${nameOf(withJob)} is still in its queue. Let a worker finish it first`
}

/** A replay would ask for a deleted child, and die. */
export const checkNoDeletedChild = (messages: Messages, run: Request): Refusal | undefined => {
  const deleted = awaitedChildrenOf(messages, run).find(isTombstone)
  return deleted === undefined ? undefined : `its child ${nameOf(deleted)} was deleted. ${useAnotherKey}`
}

/** A marked child must not be retried by itself, because the next request for it would replace it midway. */
export const checkNotMarked = (messages: Messages, run: Request): Refusal | undefined =>
  awaitsRestart(messages, run)
    ? "its parent was retried from the start, and will run it again. Retry the parent instead"
    : undefined

const nameOf = (run: Request): string => `${workflowNameOf(run)} ${run.entityId}`
