/**
 * Retries a failed workflow at its failed step, from version 2 of `ClusterMachine` on. A run is the stored
 * request that executes a workflow (see `Lifetimes.ts`).
 *
 * `RetryChecks.ts` decides whether the retry is allowed. `workflows/Actions.ts` then deletes the failed steps
 * and wakes the workflow, as in earlier versions. This file connects the two, and afterwards clears the
 * records that made the operator use `force`, so that the next failure is judged on its own.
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
  const wasBlocked = isBlocked(outcomeOf(run))
  const refusal = Actions.retry(state, run, meta, makeOptions(messages, { force, machineVersion }))
  if (refusal !== undefined) return refusal

  // A workflow that a runner had blocked (`workflows/Blocking.ts`) only continues where it was. If it was
  // compensating, it still is.
  if (machineVersion < 3) deleteNote(messages, run)
  else if (!wasBlocked) deleteNoteAndCompensations(messages, run)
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
  // No step's error has stopped a blocked workflow, so its retry must not repeat, say, a declined charge.
  keepsErrors: choices.machineVersion >= 3,
  checkFirst: (run) => RetryChecks.check(messages, run, choices)
})

/** Deletes the note that a workflow saves before its first compensation (see `CompensationNotes.ts`). */
const deleteNote = (messages: Messages, run: Request): void => {
  const note = noteOf(messages, run)
  if (note !== undefined) messages.remove(note)
}

/**
 * Also deletes the activities that began after the note, so that the compensations can run again. Suppose
 * that a charge was declined, and its undo had nothing to refund. If the retried charge succeeds and a later
 * step fails, that undo must not just return its saved result.
 *
 * Deferreds stay, because a signal or the result of an earlier job may also arrive after the note.
 */
const deleteNoteAndCompensations = (messages: Messages, run: Request): void => {
  const note = noteOf(messages, run)
  if (note === undefined) return
  for (const request of messages.ofEntity(run.entityType, run.entityId))
    if (request.tag === "activity" && request.arrival > note.arrival) messages.remove(request)
  messages.remove(note)
}
