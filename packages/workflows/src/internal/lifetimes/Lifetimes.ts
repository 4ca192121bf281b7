/**
 * How long a workflow is stored, from version 2 of `ClusterMachine` on. These are replicated rules, so a
 * change needs a further version. Never add a second way to free a key: each has led to repeated payments.
 *
 * 1. Only expiry frees an idempotency key. No action of an operator does.
 * 2. A workflow expires `keepFinished` after its last message, unless it has a job in a queue, a defect has
 *    ended it, or a workflow that can still be replayed or retried has asked for it.
 * 3. A deletion (`Tombstones.ts`) or a restart (`Restarts.ts`) changes one workflow, and no other. The one
 *    exception is that a restart includes the children which belong to that workflow alone.
 *
 * This file decides rule 2. A defect usually means a bug, which may have stopped the workflow between
 * charging and shipping, so that one waits for an operator. A declared error does not keep a workflow,
 * because a declined card is an ordinary result, and such results would fill the memory.
 */
import type { ClusterState } from "../machine/ClusterState.ts"
import { clockType, isSettled, isTombstone, isWorkflowRun, type Request } from "../machine/Message.ts"
import { type Expiry, type Limits, type Messages, type Moment, pastRetention } from "../machine/Messages.ts"
import { hasDefect, outcomeOf } from "../workflows/Outcome.ts"
import { isStep } from "../workflows/Runs.ts"

/** Whether this is the run of a workflow that is unfinished, or has failed and can be retried. */
export const canRunAgain = (run: Request): boolean =>
  isWorkflowRun(run) && (!isSettled(run) || outcomeOf(run).state === "failed")

/** How many times one command may expire the newest workflow that has a blanket hold. This is a format. */
const maxHoldersPerCommand = 200

/**
 * Returns the function that decides expiry during one command.
 *
 * A blanket hold (see `Upgrade.ts`) links a workflow to all that ended before it, so following those links
 * for each workflow would take quadratic time. The workflows with such holds therefore expire here first,
 * newest first. All that the newest remaining hold covers is then kept without a search.
 */
export const beginExpiry = (state: ClusterState, limits: Limits, now: Moment): Expiry => {
  const { messages } = state
  const search = searchParents(state, limits, now)
  let newest = newestBlanketHold(messages)
  for (let i = 0; newest !== undefined && i < maxHoldersPerCommand; i++) {
    if (!messages.deleteIfExpired(messages.withKey(newest.parent)!, pastRetention(limits, now), search)) break
    newest = newestBlanketHold(messages)
  }
  const heldUntilMillis = newest?.endedMillis ?? -Infinity
  return (request) => {
    if (!isWorkflowRun(request) && !isTombstone(request)) return [request]
    return request.endedMillis! <= heldUntilMillis ? [] : search(request)
  }
}

const newestBlanketHold = (messages: Messages): Request | undefined => {
  const [newest] = messages.workflows.blanketHolds.before(() => false)
  return newest
}

/**
 * Follows the links from a workflow up through its failed parents, until it finds a parent that must be kept.
 * If there is none, all that it has visited expire together, so that no retry finds a child missing.
 */
const searchParents =
  (state: ClusterState, { keepFinishedMillis }: Limits, { timestampMillis: nowMillis }: Moment): Expiry =>
  (request) => {
    // Until the upgrade has visited every workflow, it is unknown who may still ask for this one.
    if (state.upgradeCursor !== 0) return []
    const { messages, queues } = state

    const isRecent = ({ deliverAtMillis, endedMillis, savedMillis }: Request): boolean => {
      const millis = endedMillis ?? Math.max(savedMillis, deliverAtMillis ?? 0)
      // A timer that is not due yet does not count, or a long timeout would keep a completed workflow.
      return millis <= nowMillis && nowMillis < millis + keepFinishedMillis
    }
    const isKeptForItself = (run: Request): boolean =>
      !isSettled(run) ||
      isRecent(run) ||
      (!isTombstone(run) && hasDefect(outcomeOf(run))) ||
      queues.hasJobsOf(run.id)
    const hasRecentStep = ({ entityId, entityType }: Request): boolean =>
      messages.eachOfEntity(entityType, entityId).some((step) => isStep(step) && isRecent(step)) ||
      messages.eachOfEntity(clockType, entityId).some(isRecent)

    if (isKeptForItself(request)) return []
    const linksTo = makeLinkSearch(messages)
    // The loop also visits the runs that it adds to the set.
    const expired = new Set([request])
    for (const run of expired) {
      for (const link of linksTo(run)) {
        const parent = messages.withKey(link.parent)
        if (parent === undefined || expired.has(parent) || !canRunAgain(parent)) continue
        if (isKeptForItself(parent)) return []
        expired.add(parent)
      }
      // This comes last, because a child that thousands of sleeping workflows share has a link from each.
      if (hasRecentStep(run)) return []
    }
    return Array.from(expired)
  }

/**
 * Returns a function that yields the requests which may name a parent of a run: those to its entity, and the
 * blanket holds that cover it (see `Upgrade.ts`). All its calls together yield each blanket hold once, or the
 * expiry of many failed workflows would take quadratic time.
 */
const makeLinkSearch = (messages: Messages): ((run: Request) => Iterable<Request>) => {
  const newestFirst = messages.workflows.blanketHolds.before(() => false)
  let next = newestFirst.next()
  return function* (run) {
    yield* messages.eachOfEntity(run.entityType, run.entityId)
    while (next.done !== true && run.endedMillis! <= next.value.endedMillis!) {
      yield next.value
      next = newestFirst.next()
    }
  }
}
