/**
 * The oracle's rules for the actions of operators. An operation changes only the runs that it _covers_, and
 * is refused where it could repeat work that someone relies on.
 */
import { type EntryOf, isUnfinished, makeTimeoutResult, runOfResult } from "../History.ts"
import type { Model, Run } from "./Model.ts"

export const checkOperated = (model: Model, entry: EntryOf<"Operated">): void => {
  const { operation, refusal } = entry
  const run = model.runNamed(entry.run)
  if (refusal !== null) {
    if (run.hasLostChild && operation.startsWith("retry")) model.count("retry refused after a lapsed hold")
    return
  }
  model.count(operation)
  if (run.listed?.state === "parked") model.count(`${operation} of a parked workflow`)
  switch (operation) {
    case "interrupt":
      return
    case "delete":
    case "delete with force":
      return remove(model, run, entry)
    case "retry":
      return retry(model, run, { isForced: false })
    case "retry with force":
      return retry(model, run, { isForced: true })
    case "retry from the start":
      return restart(model, run, { isForced: false })
    case "retry from the start with force":
      return restart(model, run, { isForced: true })
  }
}

const remove = (model: Model, run: Run, { listing, untilMillis }: EntryOf<"Operated">): void => {
  const parent = model.askersOf(run, listing, isUnfinished).find((asker) => asker.knownAwaited.includes(run))
  model.ensure(parent === undefined, "Refuses", `${run.name} was deleted, although ${parent?.name} needs it`)
  run.deletedMillis = untilMillis
  run.lastMessageMillis = Math.max(run.lastMessageMillis, model.nowMillis)
}

/**
 * A plain retry covers the steps that have not succeeded, also in the failed children that it awaits. From
 * version 3 on, a forced one also covers their compensations.
 */
const retry = (model: Model, target: Run, { isForced }: { readonly isForced: boolean }): void => {
  // The loop also visits the runs that it adds to the set.
  const covered = new Set([target])
  for (const run of covered) {
    model.ensure(isForced || !run.isCompensated, "Refuses", `the compensated ${run.name} was retried`)
    checkChildrenExist(model, run, isForced)
    reopen(run)
    for (const step of [...run.executions.keys(), ...run.results.keys()]) {
      const isCoveredCompensation = isForced && model.version >= 3 && step.endsWith("Undo")
      if (run.results.get(step)?.isSuccess === true && !isCoveredCompensation) continue
      run.executions.delete(step)
      run.results.delete(step)
    }
    for (const child of run.awaited) {
      const { state } = child.listed!
      if (state === "failed" || state === "parked") covered.add(child)
      if (state === "running") allowRetryOfFailedSteps(child)
    }
  }
}

/**
 * A child that has got a failure may end between its last listing and its parent's retry, which then covers
 * it. The next listing shows it as running again, so the history can't tell whether that has happened.
 */
const allowRetryOfFailedSteps = (child: Run): void => {
  for (const [step, { isSuccess }] of child.results) {
    if (isSuccess) continue
    child.executions.delete(step)
    child.results.delete(step)
  }
}

/** A retry from the start covers all steps, also in the children that the run has started and awaited. */
const restart = (model: Model, target: Run, { isForced }: { readonly isForced: boolean }): void => {
  // The loop also visits the runs that it adds to the set.
  const covered = new Set([target])
  for (const run of covered)
    for (const child of model.holders.values())
      if (child.listed!.parent === run.name && child.listed!.isAwaited) covered.add(child)

  for (const run of covered) {
    checkChildrenExist(model, run, isForced)
    const hasJob = run.executions
      .values()
      .some(({ endedMillis, isJob }) => isJob && endedMillis === undefined)
    model.ensure(!hasJob, "Refuses", `${run.name} was restarted while its job was in the queue`)
    if (run === target) continue
    const isShared = run.askers.values().some((asker) => asker === null || !covered.has(asker))
    model.ensure(!isShared, "Refuses", `${run.name} was restarted, although someone else has asked for it`)
    run.restartedBy = target
  }
  reopen(target)
  for (const [step, { result }] of target.results) {
    // The result of a wait that times out is the same each time.
    const isUnique = result !== makeTimeoutResult({ run: target.name, step })
    if (isUnique && runOfResult(result) === target.name) target.discarded.add(result)
  }
  target.executions.clear()
  target.results.clear()
}

/** A replay would die of a deleted child. It would repeat an expired one, which needs force. */
const checkChildrenExist = (model: Model, run: Run, isForced: boolean): void => {
  const deleted = run.knownAwaited.find((child) => child.isDeleted)
  model.ensure(deleted === undefined, "Refuses", `${run.name} was retried without its child ${deleted?.name}`)
  model.ensure(isForced || !run.hasLostChild, "Refuses", `${run.name} was retried after its hold had lapsed`)
}

const reopen = (run: Run): void => {
  run.mayReopen = true
  run.isCompensated = false
  run.hasLostChild = false
}
