/**
 * Decides whether an operator may retry a failed workflow, for `Retries.ts`. A run is the stored request that
 * executes a workflow (see `Lifetimes.ts`). Each check returns its refusal, or `undefined` if it passes.
 *
 * A retry is refused if it is _impossible_, or if it is _risky_: it might run a child twice, or rely on a
 * step that a compensation has undone. The operator can accept all risks with `force`.
 *
 * The operator sees only the first refusal, and logs must replay with the same replies. So the order of the
 * checks is part of a version of `ClusterMachine`.
 */
import type { Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Actions from "../workflows/Actions.ts"
import { isBlocked, outcomeOf } from "../workflows/Outcome.ts"
import * as CompensationNotes from "./CompensationNotes.ts"
import { checkNotLapsed } from "./Lapses.ts"
import * as Restarts from "./Restarts.ts"

type Check = (messages: Messages, run: Request) => Actions.Refusal | undefined

export interface Choices {
  readonly force: boolean
  /** The version of `ClusterMachine` whose rules apply. */
  readonly machineVersion: number
}

export const check = (
  messages: Messages,
  run: Request,
  { force, machineVersion }: Choices
): Actions.Refusal | undefined => {
  const impossible = checkPossible(messages, run)
  if (impossible !== undefined) return impossible
  if (force) return undefined
  return machineVersion < 3 ? checkRisksOfVersion2(messages, run) : checkRisks(messages, run)
}

const checkPossible: Check = (messages, run) =>
  Actions.checkRetryable(messages, run) ??
  Restarts.checkNoRestartMark(messages, run) ??
  Restarts.checkNoDeletedChild(messages, run)

const checkRisks: Check = (messages, run) =>
  // An operator who then uses `force` never sees the later risks. So the warning about expired children comes
  // first, because its text mentions compensations too.
  checkNotLapsed(messages, run) ??
  Actions.checkNoCompensatingStep(messages, run) ??
  checkNoOwnNoteUnlessBlocked(messages, run) ??
  CompensationNotes.checkAncestors(messages, run) ??
  Actions.checkNoBlockedParent(messages, run)

const checkRisksOfVersion2: Check = (messages, run) =>
  Actions.checkNoCompensatingStep(messages, run) ??
  CompensationNotes.checkNoOwnNote(messages, run) ??
  CompensationNotes.checkNoNoteOfFailedAncestor(messages, run)

/**
 * A workflow saves a note before it compensates. That is no risk if a runner has blocked the workflow, for
 * example because new code can't decode it (see `workflows/Blocking.ts`). Its retry repeats no failed step,
 * so the replay fails as before, and finishes the compensations.
 */
const checkNoOwnNoteUnlessBlocked: Check = (messages, run) =>
  isBlocked(outcomeOf(run)) ? undefined : CompensationNotes.checkNoOwnNote(messages, run)
