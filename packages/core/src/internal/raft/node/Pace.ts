/** How fast a node has applied its recent entries. A leader decides from that how many it appends (see `LogAdmission`). */

/** The weight of the earlier batches when a new one is added. */
const decayPerBatch = 0.9

/** A batch counts as at most this long, because one slow entry, or a pause of the process, says little about the next ones. */
const maxBatchMillis = 50

export class Pace {
  /** The average time that the state machine has needed for an entry. */
  millisPerEntry = 0
  private millis = 0
  private entries = 0
  private readonly lately = { entries: 0, atMillis: 0 }
  private readonly latelyMillis: number

  /** `latelyApplied` covers about `latelyMillis`. */
  constructor(latelyMillis: number) {
    this.latelyMillis = latelyMillis
  }

  onBatch(entries: number, beganMillis: number, endMillis: number): void {
    if (entries === 0) return
    this.millis = decayPerBatch * this.millis + Math.min(endMillis - beganMillis, maxBatchMillis)
    this.entries = decayPerBatch * this.entries + entries
    this.millisPerEntry = this.millis / this.entries
    this.lately.entries = this.latelyApplied(endMillis) + entries
    this.lately.atMillis = endMillis
  }

  /** The number of entries that were applied lately. Older ones count less and less. */
  latelyApplied(nowMillis: number): number {
    const { atMillis, entries } = this.lately
    return entries * Math.exp(Math.min(0, atMillis - nowMillis) / this.latelyMillis)
  }
}
