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
import { compensatingName, deferredKey } from "../workflows/Runs.ts"
import * as Ancestors from "./Ancestors.ts"
import { isAwaited } from "./AwaitedChildren.ts"
import { hasStoredStarter } from "./Starters.ts"

export const noteOf = (messages: Messages, run: Request): Request | undefined =>
  messages.withKey(deferredKey(run, compensatingName))

const hasNote = (messages: Messages, run: Request): boolean => noteOf(messages, run) !== undefined

export const checkNoOwnNote = (messages: Messages, run: Request): Refusal | undefined =>
  hasNote(messages, run)
    ? `its compensations or finalizers have run, and may have undone completed steps. ${chooseFlag}`
    : undefined

/**
 * Refuses to run a child again if a workflow above it has a note, or has vanished together with any note.
 * Version 2 of `ClusterMachine` has only the first of these checks.
 */
export const checkAncestors = (messages: Messages, child: Request): Refusal | undefined =>
  checkNoNoteOfFailedAncestor(messages, child) ??
  checkNoNoteOfRunningAncestor(messages, child) ??
  checkNoLostStarter(messages, child)

/** Refuses if the child's failure has made a workflow above it compensate and fail. */
export const checkNoNoteOfFailedAncestor = (messages: Messages, child: Request): Refusal | undefined => {
  const ancestor = Ancestors.trace(messages, child).failed.find((run) => hasNote(messages, run))
  if (ancestor === undefined) return undefined
  const nameAndState = describe(ancestor)
  return `its parent ${nameAndState}, and has run compensations or finalizers. Retry the parent instead, or force the retry (--force)`
}

/**
 * Refuses if the child's failure has spread to a workflow that is still compensating. For example, Charge has
 * failed, so its parent Payment has failed, and Payment's parent Order is now releasing the goods.
 */
const checkNoNoteOfRunningAncestor = (messages: Messages, child: Request): Refusal | undefined => {
  const { above: ancestor, failed } = Ancestors.trace(messages, child)
  if (ancestor === undefined || !isActive(ancestor) || !hasNote(messages, ancestor)) return undefined

  // A running direct parent needs no check here. An earlier check refuses it, even with `force`, once the
  // child has returned its failure (`checkRetryable` in `workflows/Actions.ts`).
  const topFailed = failed.at(-1)
  if (topFailed === undefined) return undefined
  // With `Workflow.SuspendOnFailure`, a workflow fails without returning anything to its parent.
  const hasReturnedFailure = isSettled(topFailed)
  if (!hasReturnedFailure) return undefined

  const nameAndState = describe(ancestor)
  return `its parent ${nameAndState}, and has begun its compensations or finalizers. When it has ended, retry the parent instead, or force the retry (--force)`
}

/**
 * Refuses if the child, or a failed workflow above it, was awaited by a starter that has since been deleted
 * or has expired. If that starter had a note, the note is gone too.
 */
const checkNoLostStarter = (messages: Messages, child: Request): Refusal | undefined => {
  const runs = [child, ...Ancestors.trace(messages, child).failed]
  const hasLostStarter = (run: Request): boolean =>
    isAwaited(messages, run) && !hasStoredStarter(messages, run)
  if (!runs.some(hasLostStarter)) return undefined
  return "a parent that waited for it was deleted or has expired, so compensations may have undone that parent's steps. If it should still run, force the retry (--force)"
}
