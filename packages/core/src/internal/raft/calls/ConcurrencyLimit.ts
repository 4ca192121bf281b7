/**
 * Limits the number of calls in flight to what the system behind it can answer in a short time, the _period_.
 * Its owner makes the other calls wait, usually in an `AdmissionQueue`.
 *
 * By Little's law, a call takes about one period if as many calls are in flight as were answered in the last
 * period. Additional calls would only queue downstream, where they cost more and can't be cancelled.
 */

/** Longer than a commit takes between regions, and short compared with a caller's timeout. */
const periodMillis = 300

/**
 * An adaptive limit on the calls in flight: a minimum number, plus as many as were answered in about the last
 * 300 ms. While answers come quickly, the limit doubles with each round trip, like TCP's slow start.
 *
 * @since 0.1.0
 * @category models
 */
export class ConcurrencyLimit {
  private readonly nowMillis: () => number
  private readonly minCalls: number
  /**
   * About how many calls were answered in the period before `updatedMillis`, as an exponentially decaying
   * count.
   */
  private recentAnswers = 0
  private updatedMillis = Number.NEGATIVE_INFINITY
  /**
   * The answers since `updatedMillis`. They are counted separately, so that an answer needs no clock read.
   */
  private newAnswers = 0

  /** The default `minCalls` is enough to fill the log's batches when the disk is slow. */
  constructor(nowMillis: () => number, minCalls = 64) {
    this.nowMillis = nowMillis
    this.minCalls = minCalls
  }

  onAnswered(count = 1): void {
    this.newAnswers += count
  }

  /**
   * Whether another call may start while `calls` are in flight. With fewer than `minCalls` in flight, it does
   * not read the clock.
   */
  allows(calls: number): boolean {
    if (calls < this.minCalls) return true
    const nowMillis = this.nowMillis()
    const elapsedPeriods = (nowMillis - this.updatedMillis) / periodMillis
    this.recentAnswers = decay(this.recentAnswers, this.newAnswers, elapsedPeriods)
    this.updatedMillis = nowMillis
    this.newAnswers = 0
    return calls < this.minCalls + this.recentAnswers
  }
}

/**
 * Updates an exponentially decaying `sum` after `periods` have passed, during which `added` has accrued. At a
 * steady rate, the sum approaches the amount that accrues in one period.
 *
 * `added` is assumed to be spread evenly over that time, so some of it has already decayed too. `periods` may
 * be 0, or infinite for the first update.
 */
export const decay = (sum: number, added: number, periods: number): number => {
  const weightOfSum = Math.exp(-periods)
  // The average of e^-t for t from 0 to `periods`.
  const weightOfAdded = periods > 0 ? (1 - weightOfSum) / periods : 1
  return weightOfSum * sum + weightOfAdded * added
}
