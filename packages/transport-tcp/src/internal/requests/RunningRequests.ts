/**
 * Decides how many requests may run at a time in a busy process. By Little's law, a request takes about one period if as many
 * run as were answered in the last period. More would only wait further inside, where they have cost much more.
 */

/**
 * Call it once, when a request has ended, and say whether its caller was still there. A request is `stalled` if its body has not
 * arrived. It then gives up its place, and says nothing about the server, or anybody could keep others out by sending only headers.
 *
 * @category models
 * @since 0.1.0
 */
export type EndRequest = (outcome: "answered" | "abandoned" | "stalled") => void

/** Longer than a command takes under a tight CPU limit, and well within the patience of callers. */
export const periodMillis = 800

/** A request that is older than about this waits for something other than CPU time, and no longer counts. */
const countedMillis = 2000

interface Period {
  readonly beganMillis: number
  /** The requests that have started in this period, and not ended. */
  running: number
  /** All requests of a period share it, so a request costs no allocation. */
  readonly end: EndRequest
}

export class RunningRequests {
  private readonly onEnd: () => void
  /** The current period is the first. */
  private periods: Array<Period> = []
  private running = 0
  private answered = 0
  private answeredBefore = 0

  constructor(onEnd: () => void) {
    this.onEnd = onEnd
  }

  isAtLimit(minRunning: number): boolean {
    return this.running >= Math.max(minRunning, this.answered, this.answeredBefore)
  }

  /** How fast requests have recently been answered. */
  answersPerMilli(): number {
    return Math.max(this.answered, this.answeredBefore) / periodMillis
  }

  /** Call `advance` earlier in the same turn of the event loop. */
  start(): EndRequest {
    const period = this.periods[0]!
    period.running++
    this.running++
    return period.end
  }

  advance(nowMillis: number): void {
    const elapsedMillis = nowMillis - (this.periods[0]?.beganMillis ?? -Infinity)
    if (elapsedMillis < periodMillis) return
    this.answeredBefore = (this.answered * periodMillis) / elapsedMillis
    this.answered = 0
    const period: Period = {
      beganMillis: nowMillis,
      running: 0,
      end: (outcome) => {
        if (outcome === "answered") this.answered++
        if (period.running === 0) return
        period.running--
        this.running--
        this.onEnd()
      }
    }
    const isCounted = ({ beganMillis }: Period) => nowMillis - beganMillis < countedMillis
    for (const old of this.periods.filter((one) => !isCounted(one))) {
      this.running -= old.running
      old.running = 0
    }
    this.periods = [period, ...this.periods.filter(isCounted)]
  }
}
