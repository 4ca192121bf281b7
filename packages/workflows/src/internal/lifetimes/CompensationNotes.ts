/**
 * Finds out whether compensations may have undone what a retry relies on, for `Retries.ts` and `Restarts.ts`.
 * A run is the stored request that executes a workflow, and a child's starter is the parent that has asked
 * for it first (see `Lifetimes.ts`).
 *
 * Suppose that Order has reserved goods, its child Charge has failed, and a compensation has released the
 * goods. A retry of Order would skip the completed reservation, and charge for goods that are gone. So would
 * a retry of Charge alone. Before a failed workflow runs its compensations or finalizers, it therefore saves
 * a _note_ (see `workflows/Compensations.ts`).
 *
 * An interrupted workflow saves no note, although it compensates too. It can never be retried itself, so a
 * retry of its failed child is the only way to finish that child's work, and needs no `force`.
 *
 * Each check returns `undefined` if it passes. An operator can override all of them with `force`.
 */
import { isSettled, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { chooseFlag, describe, isActive, type Refusal } from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { compensatingName, deferredKey } from "../workflows/Runs.ts"
import { isAwaited } from "./AwaitedChildren.ts"
import { hasStoredStarter } from "./Starters.ts"

export const noteOf = (messages: Messages, run: Request): Request | undefined =>
  messages.withKey(deferredKey(run, compensatingName))

export const checkNoOwnNote = (messages: Messages, run: Request): Refusal | undefined =>
  noteOf(messages, run) === undefined
    ? undefined
    : `its compensations or finalizers have run, and may have undone completed steps. ${chooseFlag}`

/** Refuses to run a child again if a failed workflow above it has a note. */
export const checkNoAncestorCompensated = (messages: Messages, child: Request): Refusal | undefined => {
  const ancestor = failedAncestorsOf(messages, child).find((run) => noteOf(messages, run) !== undefined)
  if (ancestor === undefined) return undefined
  return `its parent ${describe(ancestor)}, and has run compensations or finalizers. Retry the parent instead, or force the retry (--force)`
}

/**
 * Refuses to run a child again if the workflow above its failed ancestors has a note, and is still running
 * its compensations. Suppose that Charge has failed, so Payment has failed, and Order is releasing the
 * goods.
 */
export const checkNoAncestorCompensating = (messages: Messages, child: Request): Refusal | undefined => {
  const topFailed = failedAncestorsOf(messages, child).at(-1)
  // A failure that only waits for a retry has not reached Order. It may be that of a compensation's own
  // child.
  if (topFailed === undefined || !isSettled(topFailed)) return undefined
  const ancestor = waitingParentOf(messages, topFailed)
  if (ancestor === undefined || !isActive(ancestor) || noteOf(messages, ancestor) === undefined)
    return undefined
  return `its parent ${describe(ancestor)}, and has begun its compensations or finalizers. When it has ended, retry the parent instead, or force the retry (--force)`
}

/**
 * Refuses to run a child again if it, or a failed workflow above it, has lost its starter. If that starter
 * had a note, the note is gone too.
 */
export const checkNoLostStarter = (messages: Messages, child: Request): Refusal | undefined => {
  const runs = [child, ...failedAncestorsOf(messages, child)]
  const hasLostStarter = (run: Request): boolean =>
    isAwaited(messages, run) && !hasStoredStarter(messages, run)
  if (!runs.some(hasLostStarter)) return undefined
  return "a parent that waited for it was deleted or has expired, so compensations may have undone that parent's steps. If it should still run, force the retry (--force)"
}

/**
 * Follows {@link waitingParentOf} upwards for as long as it finds failed workflows. If Order has awaited
 * Payment, Payment has awaited Charge, and all have failed, the list for Charge is Payment and then Order.
 */
const failedAncestorsOf = (messages: Messages, child: Request): ReadonlyArray<Request> => {
  const ancestors: Array<Request> = []
  let ancestor = waitingParentOf(messages, child)
  while (ancestor !== undefined && outcomeOf(ancestor).state === "failed") {
    // Two workflows can name each other if one has expired, and the other has started it again.
    const isCycle = ancestor === child || ancestors.includes(ancestor)
    if (isCycle) break
    ancestors.push(ancestor)
    ancestor = waitingParentOf(messages, ancestor)
  }
  return ancestors
}

/**
 * What is stored under the key of an awaited child's starter. If that is no longer the starter, the checks
 * read the wrong workflow's note, but {@link checkNoLostStarter} then refuses the retry anyway. Version 2 of
 * `ClusterMachine` lacks that check, and its logs replay through this function, so it must not change.
 */
const waitingParentOf = (messages: Messages, child: Request): Request | undefined =>
  isAwaited(messages, child) ? messages.withKey(child.parent) : undefined
