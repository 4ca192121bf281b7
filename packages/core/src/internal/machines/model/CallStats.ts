/**
 * The counts and durations of the calls of one query, command or job on this node. `Monitor.ts` has one
 * `CallStats` for each method, and the metrics and the dashboard read them.
 */
import { boundsSeconds, Durations } from "../../raft/trace/Durations.ts"

/**
 * The buckets of the histogram for jobs, which may wait and run for much longer than a command or a query.
 */
export const jobBoundsSeconds = [0.01, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1800]

const maxLatestDurations = 200

export class CallStats<Outcome extends string> {
  /** How many calls have ended with each outcome. */
  readonly outcomes: Record<Outcome, number>
  /** A histogram of the timed calls, in seconds. */
  readonly durations: Durations
  /** A ring buffer with the durations of the last timed calls, for the dashboard's percentiles. */
  readonly latestMillis: Array<number> = []
  /** The calls that have run. `outcomes` may also count others, such as refused commands. */
  calls = 0
  /** The total time in the handler. Only commands and jobs report it. */
  handlerMillis = 0
  /**
   * Called just before the first duration is recorded. The metrics register the histogram only then, because
   * its many time series would be wasted on a method that is never called.
   */
  onFirstDuration: (() => void) | undefined
  private timedCalls = 0

  constructor(outcomes: Record<Outcome, number>, bounds = boundsSeconds) {
    this.outcomes = outcomes
    this.durations = new Durations(bounds)
  }

  /**
   * Counts a call that has run. `millis` is its whole duration, or `undefined` if it was not timed:
   * `Monitor.ts` times only a sample of the queries of an in-memory state machine.
   */
  add(outcome: Outcome, millis: number | undefined, handlerMillis = 0): void {
    this.calls += 1
    this.outcomes[outcome] += 1
    this.handlerMillis += handlerMillis
    if (millis === undefined) return
    if (this.timedCalls === 0) this.onFirstDuration?.()
    this.durations.add(millis / 1000)
    this.latestMillis[this.timedCalls % maxLatestDurations] = millis
    this.timedCalls += 1
  }
}

/** A query that returns one of its declared errors counts as `answered`. */
export type QueryOutcome = "answered" | "denied" | "failed"

/**
 * - `success` and `error`: what the handler has returned.
 * - `defect`: the command has failed with `CommandFailed`, for example because its handler has thrown.
 * - `refused`: the call has failed without taking effect.
 * - `unknown`: the call has failed, but the command may have been applied.
 */
export type CommandOutcome = "success" | "error" | "defect" | "refused" | "unknown"

export type JobOutcome = "success" | "failed" | "interrupted"

export const forQuery = () => new CallStats<QueryOutcome>({ answered: 0, denied: 0, failed: 0 })
export const forCommand = () =>
  new CallStats<CommandOutcome>({ success: 0, error: 0, defect: 0, refused: 0, unknown: 0 })
export const forJob = () =>
  new CallStats<JobOutcome>({ success: 0, failed: 0, interrupted: 0 }, jobBoundsSeconds)
