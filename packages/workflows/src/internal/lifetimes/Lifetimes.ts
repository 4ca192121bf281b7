/**
 * Decides when a stored workflow expires, and defines the terms of this folder. The folder has the replicated
 * rules for how long `ClusterMachine` keeps a workflow, so a change needs a new version of that machine.
 *
 * A workflow is stored as requests. Its _run_ is the request that executes it, and each step is a request too
 * (see `workflows/Runs.ts`). While the run is stored, the workflow's idempotency key is taken, and a second
 * start only returns the stored result. A run is _settled_ once it has ended and is not suspended.
 *
 * Suppose that the workflow Order executes the workflow Charge, and then sleeps for a month:
 *
 * - Order _asks for_ Charge, and so is its _parent_. Order is also its _starter_, because it has asked first.
 *   If Order did not wait for the result, Charge would be _detached_ from it.
 * - When Order wakes up, it is _replayed_: its code runs from the beginning, and asks for Charge again. If
 *   Charge had expired meanwhile, it would run again, and the customer would pay twice.
 * - So Charge has a _link_ to each parent: a request to Charge whose field `parent` names that parent's run.
 *   The link to the starter is Charge's own run. If Receipt later asks for Charge too, the state machine adds
 *   a link to Receipt, which is called a _hold_ (`Holds.ts`).
 *
 * From version 2 on, the rules are these. Never add a second way to free a key, because each such way has led
 * to repeated payments.
 *
 * 1. Only expiry frees a key. A deletion leaves a tombstone in place of the run (`Deletions.ts`), and a
 *    restart replaces runs without deleting them first (`Restarts.ts`).
 * 2. A workflow expires `keepFinished` after its last message, unless it has a job in a queue, a defect has
 *    ended it, or it has an unfinished parent. If it has a failed parent, whose retry would ask for it again,
 *    it stays until that parent expires too.
 * 3. A workflow from before version 2 may lack links to its children. So it gets a _blanket hold_, which
 *    names no child, but _covers_ every workflow that had ended when it stopped. A covered workflow does not
 *    expire. The blanket hold ends when a replay has stored the links (`Upgrade.ts`) or, from version 3 on,
 *    `keepFinished` after its workflow has failed (`Lapses.ts`).
 *
 * A defect keeps a workflow for an operator, because a bug may have stopped it between charging and shipping.
 * A declared error doesn't: a declined card is an ordinary result, and such results would fill the memory.
 */
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  clockType,
  isSettled,
  isTombstone,
  isWorkflowRun,
  type Moment,
  type Request
} from "../machine/Message.ts"
import { expire, type Expiry, type ExpiryDecision, keep, type Limits } from "../machine/Messages.ts"
import { hasDefect, outcomeOf } from "../workflows/Outcome.ts"
import { allParentsOf, isStep } from "../workflows/Runs.ts"
import * as BlanketHolds from "./BlanketHolds.ts"

/** What the expiry of a workflow depends on during one command. */
export interface ExpiryContext {
  readonly state: ClusterState
  readonly limits: Limits
  readonly now: Moment
}

/** Decides expiry from version 3 on. `ExpiryOfVersion2.ts` and `EarlierRules.ts` have the earlier ways. */
export const expiry =
  (context: ExpiryContext): Expiry =>
  (request) => {
    const { messages, upgrade } = context.state
    const isWorkflow = isWorkflowRun(request) || isTombstone(request)
    if (!isWorkflow) return expire([request])

    // Rule 3. Until the upgrade has added all blanket holds, any workflow may turn out to be covered by one.
    if (upgrade._tag !== "AllHoldsAdded") return keep
    const isCovered = (run: Request): boolean => BlanketHolds.covers(BlanketHolds.newest(messages), run)
    if (isCovered(request)) return keep

    // Rule 2.
    const decision = decideWithParents(context, request, (run) => allParentsOf(messages, run))
    if (decision._tag === "Keep") return keep

    // Rule 3 again, for the failed parents that would expire too. If one must stay, so must its child.
    return decision.requests.some(isCovered) ? keep : decision
  }

/**
 * Applies rule 2 to a run or a tombstone. A failed parent can be retried for as long as it is stored, so the
 * child may only expire together with it, and the same goes for that parent's own failed parents. If any
 * workflow in this group must stay, all of them stay.
 *
 * Logs of version 2 are replayed with this function too (see `ExpiryOfVersion2.ts`). So a new version that
 * changes it, or any function below it, must leave a copy there.
 */
export const decideWithParents = (
  context: ExpiryContext,
  child: Request,
  listParents: (run: Request) => Iterable<Request>
): ExpiryDecision => {
  if (mustStay(context, child)) return keep
  // The loop also visits the runs that it adds to the set.
  const group = new Set([child])
  for (const run of group) {
    for (const parent of listParents(run)) {
      if (group.has(parent) || !canRunAgain(parent)) continue
      if (mustStay(context, parent)) return keep
      group.add(parent)
    }
    // This check comes last because it reads every request to the workflow, including its links. A child that
    // thousands of sleeping parents share has thousands of links, but the loop above stops at the first.
    if (hasRecentStep(context, run)) return keep
  }
  return expire(Array.from(group))
}

/** Whether this is the run of a workflow that is unfinished, or has failed and can be retried. */
export const canRunAgain = (run: Request): boolean =>
  isWorkflowRun(run) && (!isSettled(run) || outcomeOf(run).state === "failed")

/** Whether a run or a tombstone must stay, whatever its parents and steps are. */
const mustStay = (context: ExpiryContext, run: Request): boolean => {
  if (!isSettled(run) || isRecent(context, run)) return true
  // A tombstone's reply is a defect too, but it is not a bug that an operator has to look at.
  const awaitsOperator = !isTombstone(run) && hasDefect(outcomeOf(run))
  return awaitsOperator || context.state.queues.hasJobsOf(run.id)
}

const hasRecentStep = (context: ExpiryContext, { entityId, entityType }: Request): boolean => {
  const { messages } = context.state
  const steps = messages.eachOfEntity(entityType, entityId).filter(isStep)
  const timers = messages.eachOfEntity(clockType, entityId)
  return steps.some((step) => isRecent(context, step)) || timers.some((timer) => isRecent(context, timer))
}

/**
 * Whether the request was answered within the last `keepFinished` or, if it has no answer, became due within
 * that time. A timer that is not due yet does not count, or a long timeout would keep a completed workflow.
 */
const isRecent = ({ limits, now }: ExpiryContext, request: Request): boolean => {
  const dueMillis = Math.max(request.savedMillis, request.deliverAtMillis ?? 0)
  const activeMillis = request.endedMillis ?? dueMillis
  const nowMillis = now.timestampMillis
  return activeMillis <= nowMillis && nowMillis < activeMillis + limits.keepFinishedMillis
}
