/**
 * Measures how long this process was paused: its event loop was blocked, it got no CPU time, or it was
 * stopped.
 *
 * After a pause, timers fire before the messages that arrived in the meantime are read. Without this
 * measurement a node would mistake its own pause for silence from its leader, its followers or its disk
 * (Lifeguard calls the remedy local health awareness). A pause is detected when a continuously ticking timer
 * fires late. The first caller after a pause finds that timer overdue, so the result does not depend on the
 * order in which fibers resume.
 *
 * The time until a tick is due always counts as running. So up to one tick of each pause goes unnoticed, and
 * the timeouts of a node that is always late still expire, after a bounded number of event loop iterations.
 */
import * as Effect from "effect/Effect"
import type { ResolvedConfig } from "./ResolvedConfig.ts"

const ticksPerElectionTimeout = 5

/** A timer that is late by less than this fraction of a tick indicates a busy process, not a pause. */
const toleratedShare = 1 / 5

/** How many pauses `pausedSince` remembers. There is at most about one per tick. */
const maxRemembered = 64

export class PauseDetector {
  private readonly nowMillis: () => number
  private readonly tickMillis: number
  /** When the next tick is due, or the time up to which its lateness has been counted. */
  private dueMillis = Number.POSITIVE_INFINITY
  private readonly recent: Array<{ readonly fromMillis: number; untilMillis: number }> = []
  private totalMillis = 0
  private ownMillis = 0
  private reportedMillis = 0

  constructor(config: Pick<ResolvedConfig, "electionTimeoutMillis">, nowMillis: () => number) {
    this.nowMillis = nowMillis
    this.tickMillis = Math.ceil(config.electionTimeoutMillis / ticksPerElectionTimeout)
  }

  /** The timer. Pauses are detected only while it is running. */
  readonly run: Effect.Effect<never> = Effect.suspend(() => {
    const nowMillis = this.nowMillis()
    this.totalAt(nowMillis)
    this.dueMillis = nowMillis + this.tickMillis
    return Effect.sleep(this.tickMillis)
  }).pipe(
    Effect.forever({ disableYield: true }),
    Effect.ensuring(Effect.sync(() => (this.dueMillis = Number.POSITIVE_INFINITY)))
  )

  /** The sum of all pauses up to `nowMillis`, which the caller has just read from the monotonic clock. */
  totalAt(nowMillis: number): number {
    const lateMillis = nowMillis - this.dueMillis
    if (lateMillis <= this.tickMillis * toleratedShare) return this.totalMillis
    const last = this.recent.at(-1)
    if (last?.untilMillis === this.dueMillis) last.untilMillis = nowMillis
    else this.recent.push({ fromMillis: this.dueMillis, untilMillis: nowMillis })
    if (this.recent.length > maxRemembered) this.recent.shift()
    this.dueMillis = nowMillis
    this.ownMillis += lateMillis
    return (this.totalMillis += lateMillis)
  }

  /** The sum of the pauses since the previous call. Each turn reports it to the rules. */
  takeUnreported(nowMillis: number): number {
    const unreportedMillis = this.totalAt(nowMillis) - this.reportedMillis
    this.reportedMillis = this.totalMillis
    return unreportedMillis
  }

  /** Like {@link totalAt}, but excluding pauses caused by the disk. This is the figure that operators see. */
  ownTotalAt(nowMillis: number): number {
    this.totalAt(nowMillis)
    return this.ownMillis
  }

  /** How long this process was paused between `sinceMillis` and `nowMillis`. */
  pausedSince(sinceMillis: number, nowMillis: number): number {
    this.totalAt(nowMillis)
    let millis = 0
    for (let at = this.recent.length - 1; at >= 0 && this.recent[at]!.untilMillis > sinceMillis; at--)
      millis += this.recent[at]!.untilMillis - Math.max(this.recent[at]!.fromMillis, sinceMillis)
    return millis
  }

  /**
   * An fsync has just blocked the event loop for `millis`. The process was paused, but the disk is to blame.
   */
  readonly onBlockingFsync = (millis: number): void => {
    const before = this.ownMillis
    this.ownMillis = Math.max(before, this.ownTotalAt(this.nowMillis()) - millis)
  }
}
