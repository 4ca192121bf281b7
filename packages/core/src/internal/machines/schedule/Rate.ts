/**
 * Spaces the jobs of one lane evenly, as its `perSecond` demands. The _gap_ is the time between two jobs,
 * such as 200 ms for five a second. It is 0 for a job without a rate. All times are in the log's time.
 *
 * A job passes two checks, each with a clock of its own:
 *
 * 1. It _starts_ when it leaves its lane, which happens at most once in each gap.
 * 2. Its handler is _called_. That is later if the start must first be recorded in the log. A slow disk may
 *    commit several such records at once, and without this check their handlers would be called in a burst.
 *
 * The second check alone is not enough. Each job would have to wait for the previous job's record, so the
 * disk would limit the rate.
 */

/** A start that is late by up to this much does not delay the next, because timers always fire a bit late. */
const maxLatenessMillis = 10

/**
 * Some records commit faster than others, so a call may be early: by this much or by a fifth of the gap,
 * whichever is larger.
 */
const minToleranceMillis = 20

export class Rate {
  /** The earliest time for the next start. Only this class changes it. */
  nextStartMillis = -Infinity
  /** When the next call is due. */
  private nextCallMillis = -Infinity

  countStart(nowMillis: number, gapMillis: number): void {
    if (gapMillis === 0) return
    const isOnTime = nowMillis - this.nextStartMillis <= maxLatenessMillis
    this.nextStartMillis = (isOnTime ? this.nextStartMillis : nowMillis) + gapMillis
  }

  /** Counts a call and returns `true`, unless it is too early for one. */
  tryCall(nowMillis: number, gapMillis: number): boolean {
    if (gapMillis === 0) return true
    const toleranceMillis = Math.max(minToleranceMillis, gapMillis / 5)
    if (nowMillis < this.nextCallMillis - toleranceMillis) return false
    this.nextCallMillis = Math.max(nowMillis, this.nextCallMillis) + gapMillis
    return true
  }

  /**
   * Allows no start before the next call is due. From `nextStartMillis` on, both clocks have then run out.
   */
  delayStartUntilNextCall(): void {
    this.nextStartMillis = Math.max(this.nextStartMillis, this.nextCallMillis)
  }
}
