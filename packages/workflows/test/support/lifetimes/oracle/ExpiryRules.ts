/**
 * The oracle's rules for idempotency keys, which it checks at each listing:
 *
 * - A run's key is freed only by expiry. Until then, starting a deleted key fails.
 * - A run may expire `keepFinished` after its last message, unless it has a job in a queue, a defect has
 *   ended it, or a run that can still be replayed or retried has asked for it.
 * - If only version 0 has seen that request, and the asker has failed, its blanket hold may lapse.
 * - A retry from the start lets a child be replaced, but only while the retried run can still ask for it.
 */
import { type EntryOf, isUnfinished, type Listed, type Listing } from "../History.ts"
import { keepFinishedMillis } from "../Scenario.ts"
import { canRunAgain, type Model, type Run } from "./Model.ts"
import { checkNotDeleted, checkWoken } from "./StepRules.ts"

export const checkListing = (model: Model, { listing, untilMillis }: EntryOf<"Listed">): void => {
  checkLostKeys(model, listing, untilMillis)
  // Oldest first, so that a parent is known before its children.
  for (const listed of listing.toReversed()) checkListed(model, listed)
  for (const { run } of listing) checkWoken(model, model.runNamed(run))
  dropRestartMarks(model)
  checkStartedKeys(model)
  findChildren(model)
}

/** Checks the runs that have lost their key since the last listing. */
const checkLostKeys = (model: Model, listing: Listing, untilMillis: number): void => {
  for (const [key, holder] of model.holders) {
    const successor = listing.find((each) => each.key === key)
    if (successor?.run === holder.name) continue
    // A deleted run is not listed, so its expiry shows only when its key is used again.
    if (successor === undefined && holder.isDeleted) continue
    if (successor !== undefined && mayReplace(successor, holder, listing)) replace(model, holder)
    else checkExpiry(model, holder, successor?.startedMillis ?? untilMillis, listing)
    holder.isGone = true
    model.holders.delete(key)
  }
}

/** Whether `successor` has started while a retry from the start still covered `child`. */
const mayReplace = (successor: Listed, child: Run, listing: Listing): boolean => {
  if (child.restartedBy === undefined || child.isDeleted) return false
  const restarted = listing.find(({ run }) => run === child.restartedBy?.name)
  if (restarted === undefined || canRunAgain(restarted.state)) return true
  return successor.startedMillis <= restarted.endedMillis!
}

/** A restarted child continues as a new run, for which its parents will ask again. */
const replace = (model: Model, child: Run): void => {
  for (const run of model.runs.values())
    for (const [step, ask] of run.asks) if (ask.child === child) run.asks.delete(step)
  model.count("child restarted in place")
}

/** A run that has completed or was interrupted asks for no more children, so they stay as they were. */
const dropRestartMarks = (model: Model): void => {
  for (const child of model.holders.values()) {
    const state = child.restartedBy?.listed?.state
    if (state === undefined || canRunAgain(state)) continue
    child.restartedBy = undefined
    if (state === "interrupted") model.count("restart mark of an interrupted workflow")
  }
}

/** The run has lost its key at `goneMillis` or earlier. */
const checkExpiry = (model: Model, run: Run, goneMillis: number, listing: Listing): void => {
  const { name } = run
  if (!run.isDeleted) {
    model.ensure(!isUnfinished(run.listed!.state), "OnlyExpiry", `the unfinished ${name} is gone`)
    model.ensure(!run.listed!.hasDefect, "DefectKeeps", `${name} is gone, although a defect has ended it`)
  }
  const quietMillis = goneMillis - run.lastMessageMillis
  const isOldEnough = quietMillis >= keepFinishedMillis
  model.ensure(isOldEnough, "OnlyExpiry", `${name} is gone ${quietMillis} ms after a message`)

  for (const asker of model.askersOf(run, listing, canRunAgain)) {
    const mayLoseChild = !asker.isKnownToNeed(run) && mayHaveLapsed(model, asker, goneMillis)
    model.ensure(mayLoseChild, "AskerKeeps", `${name} is gone, although ${asker.name} may ask for it again`)
    loseChild(asker, run)
    model.count("child expired after a lapsed hold")
  }
  model.count(run.isDeleted ? "deleted key used again" : "expiry")
}

/** From version 3 on, a blanket hold lapses `keepFinished` after its run has failed. */
const mayHaveLapsed = (model: Model, run: Run, byMillis: number): boolean =>
  model.version >= 3 && byMillis >= run.firstFailedMillis + keepFinishedMillis

/** After a forced retry, the run starts that child again, and gets another result. */
const loseChild = (run: Run, child: Run): void => {
  run.hasLostChild = true
  for (const [step, ask] of run.asks) {
    if (ask.child !== child) continue
    run.asks.delete(step)
    run.results.delete(step)
  }
}

const checkListed = (model: Model, listed: Listed): void => {
  const run = model.runNamed(listed.run)
  model.ensure(!run.isDeleted && !run.isGone, "StaysGone", `${run.name} is back`)
  const before = run.listed
  if (before === undefined && listed.parent !== null) {
    const parent = model.runNamed(listed.parent)
    checkNotDeleted(model, parent, listed.sentMillis, run.name)
    model.count(listed.isAwaited ? "own child" : "detached child")
    if (listed.isAwaited && parent.listed?.isAwaited === true) model.count("nested child")
  }
  if (before !== undefined && !isUnfinished(before.state) && !run.mayReopen) {
    const isSame = before.state === listed.state && before.endedMillis === listed.endedMillis
    model.ensure(isSame, "ChangesOne", `${run.name} was ${before.state}, and has run again without a retry`)
  }
  if (listed.state === "failed" || listed.state === "parked")
    run.firstFailedMillis = Math.min(run.firstFailedMillis, listed.endedMillis!)
  run.listed = listed
  run.mayReopen = false
  run.lastMessageMillis = Math.max(run.lastMessageMillis, listed.endedMillis ?? 0)
  model.holders.set(listed.key, run)
}

export const checkStarted = (model: Model, { key, wasDeleted }: EntryOf<"Started">): void => {
  const isDeleted = model.holders.get(key)?.isDeleted === true
  model.ensure(isDeleted || !wasDeleted, "DeletedKey", `${key} is said to be deleted, but is not`)
  if (wasDeleted) model.count("start of a deleted key")
  else model.startedKeys.add(key)
}

const checkStartedKeys = (model: Model): void => {
  for (const key of model.startedKeys) {
    const holder = model.holders.get(key)
    model.ensure(holder?.isDeleted !== true, "DeletedKey", `the deleted ${key} was started without an error`)
    if (model.version >= 2) holder?.askers.add(null)
  }
  model.startedKeys.clear()
}

/** Finds out which runs the workflows have asked for since the last listing. */
const findChildren = (model: Model): void => {
  for (const run of model.runs.values()) {
    for (const ask of run.asks.values()) {
      if (ask.child !== undefined) continue
      ask.child = model.holders.get(ask.key)
      if (ask.version >= 2) ask.child?.askers.add(run)
      if (ask.isAwaited && ask.child?.listed?.parent !== run.name) model.count("shared child")
    }
  }
}

/**
 * The listed runs that nothing should keep, once all runs have ended. Only a run that a defect has ended may
 * stay, together with whatever its retry would ask for.
 */
export const findUnkept = (model: Model): ReadonlyArray<string> => {
  const listed = Array.from(model.holders.values()).filter(({ isDeleted }) => !isDeleted)
  // The loop also visits the runs that it adds to the set.
  const kept = new Set(listed.filter((run) => run.listed!.hasDefect))
  for (const run of kept) {
    if (run.listed!.state !== "failed") continue
    for (const child of listed) if (run.hasAskedFor(child) || child.restartedBy === run) kept.add(child)
  }
  return listed.filter((run) => !kept.has(run)).map(({ name }) => name)
}
