/**
 * Decides whether a failed workflow may be retried at its failed step, from version 2 of `ClusterMachine` on.
 * `workflows/Actions.ts` has the retry itself, and the checks that all versions share. A run is the stored
 * request that executes a workflow, and a child's starter is the parent that has asked for it first (see
 * `Lifetimes.ts`).
 *
 * Suppose that Order has reserved goods, failed to charge, and released the goods in a compensation. A retry
 * would skip the completed reservation, and charge for goods that are gone. So before a workflow runs its
 * compensations or finalizers, it saves a _compensation note_ (see `workflows/Compensations.ts`), and its
 * retry is then refused unless the operator passes `force`.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import type { ClusterState } from "../machine/ClusterState.ts"
import type { Request } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import * as Actions from "../workflows/Actions.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { compensatingName, deferredKey, parentsOf } from "../workflows/Runs.ts"
import { checkNotLapsed } from "./Lapses.ts"
import * as Restarts from "./Restarts.ts"

type Choices = Required<Pick<Actions.RetryOptions, "force" | "keepsErrors">>

/** Retries one failed workflow, or changes nothing and returns why not. */
export const retry = (
  state: ClusterState,
  run: Request,
  choices: Choices,
  meta: ApplyMeta
): Actions.Refusal | undefined => {
  const { messages } = state
  const refusal = Actions.retry(state, run, meta, makeOptions(messages, choices))
  if (refusal !== undefined) return refusal
  // The note is about the execution that has failed. If the new one runs compensations too, it saves its own.
  const note = compensationNoteOf(messages, run)
  if (note !== undefined) messages.remove(note)
  return undefined
}

/** The failed descendants to retry before this run, or why that run or one of them would be refused. */
export const childrenToRetry = (
  state: ClusterState,
  run: Request,
  choices: Choices,
  nowMillis: number
): ReadonlyArray<string> | Actions.Refusal =>
  Actions.childrenToRetry(state, run, nowMillis, makeOptions(state.messages, choices))

const makeOptions = (messages: Messages, { force, keepsErrors }: Choices): Actions.RetryOptions => ({
  force,
  keepsErrors,
  checkPossible: (run) =>
    Restarts.checkNoRestartMark(messages, run) ??
    Restarts.checkNoDeletedChild(messages, run) ??
    checkNotLapsed(messages, run, force),
  checkNothingUndone: (run) => checkNoOwnNote(messages, run) ?? checkNoNoteOfStarters(messages, run)
})

const compensationNoteOf = (messages: Messages, run: Request): Request | undefined =>
  messages.withKey(deferredKey(run, compensatingName))

const checkNoOwnNote = (messages: Messages, run: Request): Actions.Refusal | undefined =>
  compensationNoteOf(messages, run) === undefined
    ? undefined
    : `its compensations or finalizers have run, and may have undone completed steps. ${Actions.chooseFlag}`

/**
 * Refuses the retry of a child if its failed starter has run compensations, or that starter's failed starter,
 * and so on. A retry of the child Charge alone would charge for the goods that Order has released.
 */
const checkNoNoteOfStarters = (messages: Messages, run: Request): Actions.Refusal | undefined => {
  // The loop also visits the runs that it adds to the set.
  const chain = new Set([run])
  for (const child of chain) {
    const starter = parentsOf(messages, child).find(({ primaryKey }) => primaryKey === child.parent)
    if (starter === undefined || outcomeOf(starter).state !== "failed") break
    if (compensationNoteOf(messages, starter) !== undefined)
      return `its parent ${Actions.describe(starter)}, and has run compensations or finalizers. Retry the parent instead, or force the retry (--force)`
    chain.add(starter)
  }
  return undefined
}
