/** The counts and times of one query, command or job on this node. Metrics and the dashboard read them. */
import { boundsSeconds, Durations } from "../../raft/trace/Durations.ts"

/** A job may wait and run for much longer than a call. */
export const jobBoundsSeconds = [0.01, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1800]

const keptLatencies = 200

export class CallStats<Outcome extends string> {
  readonly outcomes: Record<Outcome, number>
  readonly durations: Durations
  /** A ring of the last durations, for the dashboard's percentiles. */
  readonly latestMillis: Array<number> = []
  /** The calls that have run. `outcomes` may also count others, such as refused commands. */
  calls = 0
  handlerMillis = 0
  /** Registers the histogram, whose many series would be wasted on a method that is never called. */
  onFirstDuration: (() => void) | undefined
  private timedCalls = 0

  constructor(outcomes: Record<Outcome, number>, bounds = boundsSeconds) {
    this.outcomes = outcomes
    this.durations = new Durations(bounds)
  }

  /** Counts a call that has run. `millis` is its whole duration, if it was timed. */
  add(outcome: Outcome, millis: number | undefined, handlerMillis = 0): void {
    this.calls += 1
    this.outcomes[outcome] += 1
    this.handlerMillis += handlerMillis
    if (millis === undefined) return
    if (this.timedCalls === 0) this.onFirstDuration?.()
    this.durations.add(millis / 1000)
    this.latestMillis[this.timedCalls++ % keptLatencies] = millis
  }
}

/** An error that a query declares is an answer. */
export type QueryOutcome = "answered" | "denied" | "failed"
export type CommandOutcome = "success" | "error" | "defect" | "refused" | "unknown"
export type JobOutcome = "success" | "failed" | "interrupted"

export const forQuery = () => new CallStats<QueryOutcome>({ answered: 0, denied: 0, failed: 0 })
export const forCommand = () =>
  new CallStats<CommandOutcome>({ success: 0, error: 0, defect: 0, refused: 0, unknown: 0 })
export const forJob = () =>
  new CallStats<JobOutcome>({ success: 0, failed: 0, interrupted: 0 }, jobBoundsSeconds)
