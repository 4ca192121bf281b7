/**
 * Decides whether a failed workflow may be retried at its failed step, from version 2 of `ClusterMachine` on.
 * `workflows/Actions.ts` has the retry itself, which deletes the failed steps and replays the workflow. A run
 * is the stored request that executes a workflow (see `Lifetimes.ts`).
 *
 * A retry is refused if it is _impossible_, or if it is _risky_: it might repeat a child, or skip a step that
 * a compensation has undone. The operator can accept the risks with `force`.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import type { Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Actions from "../workflows/Actions.ts"
import { isBlocked, outcomeOf } from "../workflows/Outcome.ts"
import * as CompensationNotes from "./CompensationNotes.ts"
import { checkNotLapsed } from "./Lapses.ts"
import * as Marks from "./Marks.ts"
import * as Restarts from "./Restarts.ts"

interface Choices {
  readonly force: boolean
  /** The version of `ClusterMachine` whose rules apply. */
  readonly machineVersion: number
}

/** Retries one failed workflow, or changes nothing and returns why not. */
export const retry = (
  state: ClusterState,
  run: Request,
  force: boolean,
  meta: ApplyMeta
): Actions.Refusal | undefined => {
  const { messages } = state
  const options = makeOptions(messages, { force, machineVersion: meta.machineVersion })
  const keepsNote = onlyContinues(run, meta.machineVersion)
  const refusal = Actions.retry(state, run, meta, options)
  if (refusal !== undefined) return refusal

  // The operator has accepted these two risks. If the workflow fails again, only new ones need `force`.
  const note = CompensationNotes.noteOf(messages, run)
  if (note !== undefined && !keepsNote) {
    if (meta.machineVersion >= 3) deleteCompensations(messages, run, note)
    messages.remove(note)
  }
  Marks.remove(messages, run, "lapsed")
  return undefined
}

/**
 * Deletes the activities that began after the compensation note, so that the compensations can run again.
 * Suppose that a charge was declined, and its undo had nothing to refund. If the retried charge succeeds and
 * a later step fails, that undo must not just return its saved result.
 *
 * Deferreds stay, because a signal or the result of an earlier job may also arrive after the note.
 */
const deleteCompensations = (messages: Messages, run: Request, note: Request): void => {
  for (const request of messages.ofEntity(run.entityType, run.entityId))
    if (request.tag === "activity" && request.arrival > note.arrival) messages.remove(request)
}

/** The failed descendants to retry before this run, or why that run or one of them would be refused. */
export const childrenToRetry = (
  state: ClusterState,
  run: Request,
  choices: Choices,
  nowMillis: number
): ReadonlyArray<string> | Actions.Refusal =>
  Actions.childrenToRetry(state, run, nowMillis, makeOptions(state.messages, choices))

/**
 * Whether the retry merely continues a blocked run. If a release could not decode its payload halfway through
 * its compensations, the replay meets the same failure, and finishes them. So its note is no risk.
 */
const onlyContinues = (run: Request, machineVersion: number): boolean =>
  machineVersion >= 3 && isBlocked(outcomeOf(run))

const makeOptions = (messages: Messages, choices: Choices): Actions.RetryOptions => ({
  force: choices.force,
  // If a runner has blocked the workflow, for example because a release can't decode it, no step's error has
  // stopped it. So its retry must not repeat a step that has returned an error, such as a declined charge.
  keepsErrors: choices.machineVersion >= 3,
  checkFirst: (run) => check(messages, run, choices)
})

/** Returns why the retry of this run is impossible or risky, or `undefined` if it is neither. */
const check = (
  messages: Messages,
  run: Request,
  { force, machineVersion }: Choices
): Actions.Refusal | undefined => {
  const impossible =
    Actions.checkRetryable(messages, run) ??
    Restarts.checkNoRestartMark(messages, run) ??
    Restarts.checkNoDeletedChild(messages, run)
  if (impossible !== undefined) return impossible
  if (force) return undefined

  // The operator sees only the first risk, and `force` then accepts them all. The lapse comes first, because
  // its text also warns of compensations, while the other texts don't mention a lapse.
  const risk =
    checkNotLapsed(messages, run) ??
    Actions.checkNoCompensatingStep(messages, run) ??
    (onlyContinues(run, machineVersion) ? undefined : CompensationNotes.checkNoOwnNote(messages, run)) ??
    CompensationNotes.checkNoAncestorCompensated(messages, run)
  if (risk !== undefined || machineVersion < 3) return risk
  return (
    CompensationNotes.checkNoAncestorCompensating(messages, run) ??
    CompensationNotes.checkNoLostStarter(messages, run) ??
    Actions.checkNoBlockedParent(messages, run)
  )
}
