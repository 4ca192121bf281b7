/**
 * Checks a history (see `History.ts`) against the rules for workflows. Each of the files `…Rules.ts` states
 * its own.
 *
 * The oracle shares no code with the state machine. Where the history leaves the order of two things open, it
 * accepts both orders.
 */
import { constVoid } from "effect/Function"
import type { Entry } from "../History.ts"
import * as ChargeRules from "./ChargeRules.ts"
import * as DeadlineRules from "./DeadlineRules.ts"
import * as ExpiryRules from "./ExpiryRules.ts"
import { Model } from "./Model.ts"
import * as OperationRules from "./OperationRules.ts"
import * as StepRules from "./StepRules.ts"

export { Violation } from "./Model.ts"

/** Throws a `Violation` if the history breaks a rule. `count` is told of each situation that it shows. */
export const check = (history: ReadonlyArray<Entry>, count: (situation: string) => void): void => {
  checkLifetimes(history, count)
  ChargeRules.check(history, count)
  DeadlineRules.check(history, count)
}

/** The runs in the last listing that should expire in time. Call this only once all runs have ended. */
export const findUnkept = (history: ReadonlyArray<Entry>): ReadonlyArray<string> =>
  ExpiryRules.findUnkept(checkLifetimes(history, constVoid))

const checkLifetimes = (history: ReadonlyArray<Entry>, count: (situation: string) => void): Model => {
  const model = new Model(history, count)
  for (const entry of history) {
    model.nowMillis = entry.millis
    checkEntry(model, entry)
  }
  return model
}

const checkEntry = (model: Model, entry: Entry): void => {
  switch (entry._tag) {
    case "Began":
      return StepRules.checkBegan(model, entry)
    case "Ended":
      return StepRules.checkEnded(model, entry)
    case "AttemptFailed":
      return StepRules.noteFailedAttempt(model, entry)
    case "Got":
      return StepRules.checkGot(model, entry)
    case "Asked":
      return StepRules.noteAsked(model, entry)
    case "Approved":
      model.count("approval")
      return StepRules.noteAnswer(model, model.runNamed(entry.run), entry.step)
    case "Signaled":
      return StepRules.noteAnswer(model, model.runNamed(entry.run), entry.step)
    case "Compensated":
      model.runNamed(entry.run).isCompensated = true
      return
    case "Started":
      return ExpiryRules.checkStarted(model, entry)
    case "Listed":
      return ExpiryRules.checkListing(model, entry)
    case "Operated":
      return OperationRules.checkOperated(model, entry)
    case "Switched":
      model.version = entry.version
      return
    case "Charged":
    case "Refunded":
    case "WaitBegan":
    case "WaitSuspended":
    case "Fault":
      return
  }
}
