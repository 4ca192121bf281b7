/**
 * How version 2 of `ClusterMachine` decides expiry. Stored logs are replayed with these rules, so they must
 * not change, and neither must `decideWithParents`, which they share with the current rules in
 * `Lifetimes.ts`. That file also defines the terms.
 *
 * The versions differ only in how they treat a blanket hold, with which a workflow from an earlier release
 * (its _holder_) keeps all workflows that had ended when it stopped. In version 2, the holder counts as a
 * parent of all those workflows, and the hold of a failed holder lasts until that holder expires.
 *
 * With n failed holders, a search from each workflow through all its holders would take n² steps. So a
 * command first calls {@link deleteExpiredHolders}, which searches from the newest holder only. Then
 * {@link expiry} keeps all that the newest remaining hold covers, without a search.
 */
import { isTombstone, isWorkflowRun, type Request } from "../machine/Message.ts"
import {
  expire,
  type Expiry,
  type ExpiryDecision,
  keep,
  type Messages,
  pastRetention
} from "../machine/Messages.ts"
import { allParentsOf } from "../workflows/Runs.ts"
import * as BlanketHolds from "./BlanketHolds.ts"
import { decideWithParents, type ExpiryContext } from "./Lifetimes.ts"

/** Limits the work of one command. Stored logs are replayed with this number, so it must not change. */
const maxHoldersPerCommand = 200

/** Deletes holders, from the newest to the oldest, until it reaches one that has not expired. */
export const deleteExpiredHolders = (context: ExpiryContext): void => {
  const { messages } = context.state
  const isPastRetention = pastRetention(context.limits, context.now)
  for (let count = 0; count < maxHoldersPerCommand; count++) {
    const hold = BlanketHolds.newest(messages)
    if (hold === undefined) return
    const wasDeleted = messages.deleteIfExpired(hold.holder, isPastRetention, (run) => decide(context, run))
    if (!wasDeleted) return
  }
}

/** Decides expiry for the rest of the command, by the blanket hold that is the newest at this call. */
export const expiry = (context: ExpiryContext): Expiry => {
  const newestHold = BlanketHolds.newest(context.state.messages)
  return (request) => {
    const isWorkflow = isWorkflowRun(request) || isTombstone(request)
    if (!isWorkflow) return expire([request])
    return BlanketHolds.covers(newestHold, request) ? keep : decide(context, request)
  }
}

const decide = (context: ExpiryContext, run: Request): ExpiryDecision => {
  const { messages, upgrade } = context.state
  // Until the upgrade has added all blanket holds, any workflow may turn out to be covered by one.
  if (upgrade._tag !== "AllHoldsAdded") return keep
  return decideWithParents(context, run, makeParentLister(messages))
}

/**
 * Returns the function with which one search lists the parents of each settled run that it visits, followed
 * by the holders that cover the run. It skips the holders that it has listed for an earlier run, because the
 * search has those already.
 */
const makeParentLister = (messages: Messages): ((run: Request) => Iterable<Request>) => {
  /** The holders that cover this time have all been listed. */
  let listedFromMillis = Infinity
  return (run) => {
    const notYetListed = { fromMillis: run.endedMillis!, beforeMillis: listedFromMillis }
    listedFromMillis = Math.min(listedFromMillis, notYetListed.fromMillis)
    // Both lists are lazy, because a search usually ends at the first parent.
    const lists = [allParentsOf(messages, run), BlanketHolds.holdersBetween(messages, notYetListed)]
    return lists.values().flatMap((list) => list)
  }
}
