/**
 * Limits the number of calls in flight. By Little's law, a call takes about one period if as many calls are
 * in flight as were answered in the last period. Additional calls would only queue downstream, where they
 * cost more and can't be cancelled.
 */

/** Longer than a commit takes between regions, and short compared with a caller's timeout. */
const periodMillis = 300

/**
 * Always allows a minimum number of calls, plus as many as were answered in about the last 300 ms. So the
 * limit doubles with each round trip, like TCP's slow start.
 *
 * @since 0.1.0
 * @category models
 */
export class ConcurrencyLimit {
  private readonly nowMillis: () => number
  private readonly minCalls: number
  /** An exponentially decaying count of the answers up to `measuredMillis`. */
  private answers = 0
  private measuredMillis = Number.NEGATIVE_INFINITY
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
   * Whether another call may start while `calls` are in flight. Does not read the clock below the minimum.
   */
  allows(calls: number): boolean {
    if (calls < this.minCalls) return true
    const nowMillis = this.nowMillis()
    this.answers = decay(this.answers, this.newAnswers, (nowMillis - this.measuredMillis) / periodMillis)
    this.measuredMillis = nowMillis
    this.newAnswers = 0
    return calls < this.minCalls + this.answers
  }
}

/**
 * An exponentially decaying `sum` after some `periods`, over which `added` is assumed to be spread evenly.
 */
export const decay = (sum: number, added: number, periods: number): number => {
  const kept = Math.exp(-periods)
  return kept * sum + (periods > 0 ? (1 - kept) / periods : 1) * added
}
