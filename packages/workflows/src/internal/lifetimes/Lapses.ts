/**
 * Ends the blanket holds of failed workflows, from version 3 of `ClusterMachine` on.
 *
 * With a blanket hold, a workflow from before version 2 keeps every workflow that had ended when it stopped,
 * because any of those may be its child (see `Upgrade.ts`). If a defect has ended the holder, it stays until
 * an operator acts. One forgotten failure would thus keep all earlier idempotency keys taken forever, and a
 * weekly reminder with the user as its key would never be sent again.
 *
 * So the hold of a failed workflow _lapses_ `keepFinished` after its latest failure. The workflow still keeps
 * the children that it has links to, such as those that it has started. But a child that it has only read may
 * now expire, and a retry would run that child again. The workflow therefore gets the mark `lapsed`. Its next
 * retry or restart is refused unless the operator passes `force`, and then removes the mark.
 *
 * A workflow that `Workflow.SuspendOnFailure` has stopped counts as failed too, because it also waits for an
 * operator. `Workflow.resume` and an interrupt can replay such a workflow, and they ignore the mark: they
 * reach the state machine as a `ResetRequest`, which has no way to refuse.
 */
import type { Moment, Request } from "../machine/Message.ts"
import { type Limits, type Messages, pastRetention } from "../machine/Messages.ts"
import type { Refusal } from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { workflowNameOf } from "../workflows/WorkflowIndex.ts"
import * as BlanketHolds from "./BlanketHolds.ts"
import * as Marks from "./Marks.ts"

/** Limits the work of one command. Stored logs are replayed with this number, so it must not change. */
const maxLapsesPerCommand = 200

/**
 * Lets holds lapse, from the newest to the oldest, until it reaches one that must stay. That one covers all
 * that the older holds do, so ending those would free nothing.
 */
export const lapseOldHolds = (messages: Messages, limits: Limits, now: Moment): void => {
  const isPastRetention = pastRetention(limits, now)
  for (let count = 0; count < maxLapsesPerCommand; count++) {
    const hold = BlanketHolds.newest(messages)
    if (hold === undefined) return
    const hasFailedLongAgo = isPastRetention(hold.holder) && outcomeOf(hold.holder).state === "failed"
    if (!hasFailedLongAgo) return
    BlanketHolds.remove(messages, hold)
    Marks.add(messages, hold.holder, { kind: "lapsed" }, now)
  }
}

/** The text also mentions compensations, because the `force` that it suggests skips the checks for those. */
export const checkNotLapsed = (messages: Messages, run: Request): Refusal | undefined => {
  if (!Marks.has(messages, run, "lapsed")) return undefined
  return (
    `${workflowNameOf(run)} ${run.entityId} was started by an earlier release, and failed more than keepFinished ago. ` +
    "If it executes a child that someone else had started, that child may have expired, and would run again. " +
    "If it has no such child, force the retry (--force), and add --from-start if compensations have undone its steps"
  )
}
