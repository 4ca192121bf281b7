/**
 * The oracle's rule for money: each charge is either kept or undone.
 *
 * - A run that has failed or was interrupted leaves no charge behind.
 * - A run that has completed or is parked has refunded nothing.
 *
 * An operator can override this, by deleting a run or by discarding its steps. A forced retry accepts the
 * refunds so far. Before version 3 it overrides both rules, because those refunds don't run again.
 */
import { type Entry, type EntryOf, isRestart, type Listed } from "../History.ts"
import { Violation } from "./Model.ts"

/** What the provider has done for one run. */
class Account {
  /** The steps that it has charged for, and has not refunded. */
  readonly charges = new Set<string>()
  /** The steps whose last attempt has left their outcome unknown. */
  readonly unknown = new Set<string>()
  hasRefunded = false
  isOverridden = false
}

export const check = (history: ReadonlyArray<Entry>, count: (situation: string) => void): void => {
  const accounts = new Map<string, Account>()
  const accountOf = (run: string): Account => accounts.getOrInsertComputed(run, () => new Account())
  let version = 0

  const noteOperated = ({ operation, refusal, run }: EntryOf<"Operated">): void => {
    if (refusal !== null) return
    const isUnknown = accountOf(run).unknown.size > 0
    if (operation === "interrupt" && isUnknown) count("interrupt while an outcome is unknown")
    if (isRestart(operation)) accounts.delete(run)
    if (operation !== "retry with force") return
    // The retry may also cover the run's children.
    for (const account of accounts.values()) {
      if (account.hasRefunded && version < 3) account.isOverridden = true
      account.hasRefunded = false
    }
  }

  // A listing may show what has happened until its call has returned.
  const knownMillis = (entry: Entry): number => (entry._tag === "Listed" ? entry.untilMillis : entry.millis)
  for (const entry of history.toSorted((a, b) => knownMillis(a) - knownMillis(b))) {
    switch (entry._tag) {
      case "Charged":
        accountOf(entry.run).charges.add(entry.step)
        accountOf(entry.run).unknown.add(entry.step)
        break
      case "Ended":
        accountOf(entry.run).unknown.delete(entry.step)
        break
      case "Refunded": {
        const account = accountOf(entry.run)
        if (account.charges.has(entry.step)) count("refund")
        if (account.unknown.has(entry.step)) count("refund of a step without a result")
        account.charges.delete(entry.step)
        account.unknown.delete(entry.step)
        account.hasRefunded = true
        break
      }
      case "Operated":
        noteOperated(entry)
        break
      case "Switched":
        version = entry.version
        break
      case "Listed":
        for (const listed of entry.listing) checkAccount(accountOf(listed.run), listed, entry.untilMillis)
        break
      default:
        break
    }
  }
}

const checkAccount = (account: Account, { run, state }: Listed, nowMillis: number): void => {
  if (account.isOverridden) return
  const [charge] = account.charges
  if ((state === "failed" || state === "interrupted") && charge !== undefined)
    throw new Violation("ChargeUndone", `at ${nowMillis} ms, ${run} is ${state}, and ${charge} is charged`)
  if ((state === "completed" || state === "parked") && account.hasRefunded)
    throw new Violation("ChargeKept", `at ${nowMillis} ms, ${run} is ${state}, but has asked for a refund`)
}
