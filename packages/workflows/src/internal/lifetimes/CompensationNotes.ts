/**
 * Finds out whether compensations may have undone what a retry relies on, for `Retries.ts` and `Restarts.ts`.
 * A run is the stored request that executes a workflow, and a child's starter is the parent that has asked
 * for it first (see `Lifetimes.ts`).
 *
 * Suppose that Order has reserved goods, its child Charge has failed, and a compensation has released the
 * goods. A retry of Order would skip the completed reservation, and charge for goods that are gone. So would
 * a retry of Charge alone. Before a failed workflow runs its compensations or finalizers, it therefore saves
 * a _note_ (see `workflows/Compensations.ts`). An interrupted workflow saves none, and its children can be
 * retried.
 *
 * Each check returns `undefined` if it passes. An operator can override all of them with `force`.
 */
import { isTombstone, type Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { chooseFlag, describe, type Refusal } from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { compensatingName, deferredKey, isDetached, parentsOf } from "../workflows/Runs.ts"

export const noteOf = (messages: Messages, run: Request): Request | undefined =>
  messages.withKey(deferredKey(run, compensatingName))

export const checkNoOwnNote = (messages: Messages, run: Request): Refusal | undefined =>
  noteOf(messages, run) === undefined
    ? undefined
    : `its compensations or finalizers have run, and may have undone completed steps. ${chooseFlag}`

/** Refuses to run a child again if one of its {@link failedStartersOf} has a note. */
export const checkNoNoteOfStarters = (messages: Messages, child: Request): Refusal | undefined => {
  const starter = failedStartersOf(messages, child).find((run) => noteOf(messages, run) !== undefined)
  if (starter === undefined) return undefined
  return `its parent ${describe(starter)}, and has run compensations or finalizers. Retry the parent instead, or force the retry (--force)`
}

/**
 * Refuses to run a child again if its starter, or that of one of its {@link failedStartersOf}, was deleted or
 * has expired. If that starter had a note, the note is gone too.
 */
export const checkNoLostStarter = (messages: Messages, child: Request): Refusal | undefined => {
  const runs = [child, ...failedStartersOf(messages, child)]
  if (!runs.some((run) => hasLostStarter(messages, run))) return undefined
  return "a parent that waited for it was deleted or has expired, so compensations may have undone that parent's steps. If it should still run, force the retry (--force)"
}

const hasLostStarter = (messages: Messages, run: Request): boolean => {
  const hadWaitingStarter = run.parent !== null && !isDetached(run)
  if (!hadWaitingStarter) return false
  const starter = messages.withKey(run.parent)
  return starter === undefined || isTombstone(starter)
}

/**
 * The child's starter if that has waited for it and failed, then that starter's own such starter, and so on.
 */
const failedStartersOf = (messages: Messages, child: Request): ReadonlyArray<Request> => {
  const starters: Array<Request> = []
  let starter = waitingStarterOf(messages, child)
  while (starter !== undefined && outcomeOf(starter).state === "failed") {
    // A link names a key, so two workflows can name each other if one has expired and was started again.
    const isCycle = starter === child || starters.includes(starter)
    if (isCycle) break
    starters.push(starter)
    starter = waitingStarterOf(messages, starter)
  }
  return starters
}

const waitingStarterOf = (messages: Messages, child: Request): Request | undefined =>
  parentsOf(messages, child).find(({ primaryKey }) => primaryKey === child.parent)
