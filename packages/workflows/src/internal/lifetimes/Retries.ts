/**
 * Retries a failed workflow at its failed step, from version 2 of `ClusterMachine` on. A run is the stored
 * request that executes a workflow (see `Lifetimes.ts`).
 *
 * `RetryChecks.ts` decides whether the retry is allowed, and `workflows/Actions.ts` deletes the failed steps
 * and wakes the workflow. This file connects the two. It also deletes the traces of the compensations that
 * followed the failure, so that the workflow can compensate again if it fails again.
 *
 * From version 3 on, the retry of a blocked workflow is different. No step has failed there: a runner has
 * stopped the workflow, for example because new code can't decode it (see `workflows/Blocking.ts`). So it
 * _continues_ where it was, with the errors that its steps have returned and any compensations that it has
 * begun.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import type { Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Actions from "../workflows/Actions.ts"
import { isBlocked, outcomeOf } from "../workflows/Outcome.ts"
import { noteOf } from "./CompensationNotes.ts"
import * as Marks from "./Marks.ts"
import * as RetryChecks from "./RetryChecks.ts"

/** Retries one failed workflow, or changes nothing and returns why not. */
export const retry = (
  state: ClusterState,
  run: Request,
  force: boolean,
  meta: ApplyMeta
): Actions.Refusal | undefined => {
  const { messages } = state
  const { machineVersion } = meta
  // This comes first, because the retry clears the run's outcome.
  const continues = machineVersion >= 3 && isBlocked(outcomeOf(run))
  const refusal = Actions.retry(state, run, meta, makeOptions(messages, { force, machineVersion }))
  if (refusal !== undefined) return refusal

  if (!continues) forgetCompensations(messages, run, machineVersion)
  // This mark says that the workflow's children may have expired (see `Lapses.ts`).
  Marks.remove(messages, run, "lapsed")
  return undefined
}

/** The failed descendants to retry before this run, or why that run or one of them would be refused. */
export const childrenToRetry = (
  state: ClusterState,
  run: Request,
  choices: RetryChecks.Choices,
  nowMillis: number
): ReadonlyArray<string> | Actions.Refusal =>
  Actions.childrenToRetry(state, run, nowMillis, makeOptions(state.messages, choices))

const makeOptions = (messages: Messages, choices: RetryChecks.Choices): Actions.RetryOptions => ({
  force: choices.force,
  continuesIfBlocked: choices.machineVersion >= 3,
  checkFirst: (run) => RetryChecks.check(messages, run, choices)
})

/**
 * Deletes the note that a workflow saves before its first compensation (see `CompensationNotes.ts`). From
 * version 3 on, it also deletes the activities that began after that note. Suppose that a charge was
 * declined, and its undo had nothing to refund. If the retried charge succeeds and a later step fails, that
 * undo must run again, and not just return its saved result.
 *
 * Deferreds stay, because a signal or the result of an earlier job may also arrive after the note.
 */
const forgetCompensations = (messages: Messages, run: Request, machineVersion: number): void => {
  const note = noteOf(messages, run)
  if (note === undefined) return
  if (machineVersion >= 3) {
    const requests = messages.ofEntity(run.entityType, run.entityId)
    const compensations = requests.filter(({ arrival, tag }) => tag === "activity" && arrival > note.arrival)
    for (const compensation of compensations) messages.remove(compensation)
  }
  messages.remove(note)
}
