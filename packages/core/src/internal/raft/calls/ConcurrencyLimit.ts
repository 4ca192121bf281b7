/**
 * Decides how many calls may be on their way at a time. By Little's law, a call takes about one period if as many are on their
 * way as were answered in the last period. More would only wait further on, where they cost more and can't be taken back.
 */

/** Longer than a commit takes between regions, and short compared with a caller's timeout. */
const periodMillis = 300

/**
 * Allows a minimum of calls in any case, and beyond that as many as were answered in about the last 300 ms. So the limit doubles
 * with each round trip, like TCP's slow start.
 *
 * @category models
 * @since 0.1.0
 */
export class ConcurrencyLimit {
  private readonly nowMillis: () => number
  private readonly minCalls: number
  /** The answers up to `measuredMillis`, of which older ones weigh less and less. */
  private answers = 0
  private measuredMillis = Number.NEGATIVE_INFINITY
  private newAnswers = 0

  /** The default of `minCalls` fills the batches of a log whose disk is slow. */
  constructor(nowMillis: () => number, minCalls = 64) {
    this.nowMillis = nowMillis
    this.minCalls = minCalls
  }

  onAnswered(count = 1): void {
    this.newAnswers += count
  }

  /** Whether another call may join so many. Below the minimum it does not read the clock. */
  allows(calls: number): boolean {
    if (calls < this.minCalls) return true
    const nowMillis = this.nowMillis()
    const periods = (nowMillis - this.measuredMillis) / periodMillis
    const kept = Math.exp(-periods)
    // The new answers are taken to be spread evenly over the time since the last measurement.
    this.answers = kept * this.answers + (periods > 0 ? (1 - kept) / periods : 1) * this.newAnswers
    this.measuredMillis = nowMillis
    this.newAnswers = 0
    return calls < this.minCalls + this.answers
  }
}
