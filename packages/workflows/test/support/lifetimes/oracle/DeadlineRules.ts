/**
 * The oracle's rules for `Step.wait`: a late value never wins, a value that is in time never loses, and no
 * wait times out early.
 *
 * The log's time decides, which the history does not show. But the log has got a wait between its call and
 * its suspension, and a value during the call that sent it. A value that these bounds leave in doubt may win
 * or lose.
 */
import { type Entry, type EntryOf, isRestart, makeTimeoutResult, type StepOfRun } from "../History.ts"
import { Violation } from "./Model.ts"

class Wait {
  timeoutMillis = 0
  /** The deadline lies between these two times. */
  earliestDeadlineMillis = Infinity
  latestDeadlineMillis = Infinity
  /** The first value, which is the one that counts. */
  signal: EntryOf<"Signaled"> | undefined
  /** Whether a node was down when that value was sent. */
  isSignaledInOutage = false
  isDecided = false

  get isLate(): boolean {
    return this.signal !== undefined && this.signal.millis > this.latestDeadlineMillis
  }

  get isInTime(): boolean {
    return this.signal !== undefined && this.signal.untilMillis < this.earliestDeadlineMillis
  }
}

export const check = (history: ReadonlyArray<Entry>, count: (situation: string) => void): void => {
  /** By run, and then by step. */
  const waits = new Map<string, Map<string, Wait>>()
  const waitAt = ({ run, step }: StepOfRun): Wait =>
    waits.getOrInsertComputed(run, () => new Map()).getOrInsertComputed(step, () => new Wait())
  let isInOutage = false

  for (const entry of history) {
    switch (entry._tag) {
      case "WaitBegan": {
        const wait = waitAt(entry)
        wait.timeoutMillis = entry.timeoutMillis
        wait.earliestDeadlineMillis = Math.min(wait.earliestDeadlineMillis, entry.millis + wait.timeoutMillis)
        break
      }
      case "WaitSuspended": {
        const wait = waitAt(entry)
        wait.latestDeadlineMillis = Math.min(wait.latestDeadlineMillis, entry.millis + wait.timeoutMillis)
        break
      }
      case "Signaled": {
        const wait = waitAt(entry)
        if (wait.signal !== undefined) break
        wait.signal = entry
        wait.isSignaledInOutage = isInOutage
        break
      }
      case "Got": {
        if (!entry.step.startsWith("Deadline")) break
        const wait = waitAt(entry)
        checkResult(wait, entry)
        if (!wait.isDecided) count(describe(wait))
        wait.isDecided = true
        break
      }
      case "Operated":
        if (entry.refusal === null && isRestart(entry.operation)) waits.delete(entry.run)
        break
      case "Fault":
        isInOutage = entry.what.startsWith("isolate")
        break
      default:
        break
    }
  }
}

const checkResult = (wait: Wait, got: EntryOf<"Got">): void => {
  const ensure = (holds: boolean, property: string, detail: string): void => {
    if (!holds) throw new Violation(property, `at ${got.millis} ms, ${got.run} gets ${got.result}, ${detail}`)
  }
  if (got.result === makeTimeoutResult(got)) {
    ensure(got.millis >= wait.earliestDeadlineMillis, "WaitsUntilDeadline", "before the deadline")
    ensure(!wait.isInTime, "ValueInTimeWins", "although a value was in time")
  } else {
    ensure(got.result === wait.signal?.result, "FirstValueCounts", "which is not the first value")
    ensure(!wait.isLate, "LateValueLoses", "which came after the deadline")
  }
}

/** The situation in which a wait is decided. */
const describe = (wait: Wait): string => {
  if (wait.signal === undefined) return "deadline without a value"
  if (wait.isLate) return wait.isSignaledInOutage ? "late value across a crash" : "late value"
  if (wait.isInTime) return wait.isSignaledInOutage ? "value in time across a crash" : "value in time"
  return "value at the deadline"
}
