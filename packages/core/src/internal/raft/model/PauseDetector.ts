/**
 * Measures how long this process was _paused_: its event loop was blocked, it got no CPU time, or it was
 * stopped.
 *
 * After a pause, timers fire before the messages that arrived in the meantime are read. So a node would
 * mistake its own pause for silence from its leader, its followers or its disk. To prevent that, the timeouts
 * that blame a peer or the disk leave out the time that is measured here. (The Lifeguard paper calls this
 * local health awareness. See also docs/decisions/election-timeouts.md.)
 *
 * A timer _ticks_ continuously, and the time by which a tick is late counts as a pause. The timer's own fiber
 * need not be the first to run after a pause. So every method checks whether the tick is overdue before it
 * answers, and the result does not depend on the order in which fibers resume.
 *
 * The time until a tick is due always counts as running. So up to one tick of each pause goes unnoticed. In
 * return, the timeouts of a node that is always late still expire, after a bounded number of event loop
 * iterations.
 */
import * as Effect from "effect/Effect"
import type { ResolvedConfig } from "./ResolvedConfig.ts"

const ticksPerElectionTimeout = 5

/** A timer that is late by less than this fraction of a tick indicates a busy process, not a pause. */
const toleratedLatenessInTicks = 1 / 5

/**
 * How many pauses are kept for `pausedSince`. There is at most about one per tick, so they cover at least a
 * dozen election timeouts.
 */
const maxRecentPauses = 64

export class PauseDetector {
  private readonly nowMillis: () => number
  private readonly tickMillis: number
  /**
   * The time from which lateness is counted. The timer sets it to when its next tick is due, and `totalAt`
   * advances it past the lateness that it has counted. It is infinite while the timer is not running.
   */
  private dueMillis = Number.POSITIVE_INFINITY
  /** The latest pauses, oldest first. */
  private readonly recentPauses: Array<{ readonly fromMillis: number; untilMillis: number }> = []
  /** The sum of all pauses so far. */
  private totalMillis = 0
  /** `totalMillis` without the time that `onBlockingFsync` has blamed on the disk. */
  private ownMillis = 0
  /** The value of `totalMillis` at the last call of `takeUnreported`. */
  private reportedMillis = 0

  constructor(config: Pick<ResolvedConfig, "electionTimeoutMillis">, nowMillis: () => number) {
    this.nowMillis = nowMillis
    this.tickMillis = Math.ceil(config.electionTimeoutMillis / ticksPerElectionTimeout)
  }

  /** The timer. Pauses are detected only while it is running. */
  readonly run: Effect.Effect<never> = Effect.suspend(() => {
    const nowMillis = this.nowMillis()
    // Count the lateness of this tick before `dueMillis` moves on to the next one.
    this.totalAt(nowMillis)
    this.dueMillis = nowMillis + this.tickMillis
    return Effect.sleep(this.tickMillis)
  }).pipe(
    Effect.forever({ disableYield: true }),
    Effect.ensuring(
      Effect.sync(() => {
        this.dueMillis = Number.POSITIVE_INFINITY
      })
    )
  )

  /**
   * Records a pause if the tick is overdue, and returns the sum of all pauses so far. The other methods call
   * it to bring the fields up to date. Here and below, the caller must have just read `nowMillis` from the
   * monotonic clock.
   */
  totalAt(nowMillis: number): number {
    const lateMillis = nowMillis - this.dueMillis
    if (lateMillis <= this.tickMillis * toleratedLatenessInTicks) return this.totalMillis
    // If the timer has not ticked since the last pause was recorded, that pause has continued.
    const lastPause = this.recentPauses.at(-1)
    if (lastPause?.untilMillis === this.dueMillis) lastPause.untilMillis = nowMillis
    else this.recentPauses.push({ fromMillis: this.dueMillis, untilMillis: nowMillis })
    if (this.recentPauses.length > maxRecentPauses) this.recentPauses.shift()
    this.dueMillis = nowMillis
    this.ownMillis += lateMillis
    this.totalMillis += lateMillis
    return this.totalMillis
  }

  /**
   * The sum of the pauses since the previous call. The actor calls this in each turn, and passes the result
   * to the Raft rules as a `Paused` event.
   */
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
    let pausedMillis = 0
    for (let at = this.recentPauses.length - 1; at >= 0; at--) {
      const { fromMillis, untilMillis } = this.recentPauses[at]!
      if (untilMillis <= sinceMillis) break
      pausedMillis += untilMillis - Math.max(fromMillis, sinceMillis)
    }
    return pausedMillis
  }

  /**
   * Called by the storage when an fsync has just blocked the event loop for `millis`. The process was paused,
   * but the disk is to blame, so that time is left out of {@link ownTotalAt}.
   */
  readonly onBlockingFsync = (millis: number): void => {
    const ownBeforeMillis = this.ownMillis
    const ownWithFsyncMillis = this.ownTotalAt(this.nowMillis())
    // Up to a tick of the fsync has not been counted as a pause, so subtracting all of it could also take
    // away earlier pauses.
    this.ownMillis = Math.max(ownBeforeMillis, ownWithFsyncMillis - millis)
  }
}
